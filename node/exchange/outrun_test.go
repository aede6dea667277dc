package exchange

import (
	"os"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/message"
)

type currentPeers struct{ Node }

func (currentPeers) IsFirstRelease(signature.NodeID) bool { return false }

// The stat of a file snapshot never matches the live file. That is no sign of a change during its push.
func TestOnlyALiveFileOutrunsAPeer(t *testing.T) {
	dir := t.TempDir()
	top, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer top.Close()
	if err := os.WriteFile(dir+"/dump", []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	now, err := top.Stat("dump")
	if err != nil {
		t.Fatal(err)
	}
	earlier, snapshot := now, now
	earlier.CTime, snapshot.CTime = now.CTime-1, 0
	w := plan{Want: message.Want{Items: []message.Item{{Path: "dump"}}}, top: top}
	for sent, want := range map[signature.Stat]bool{now: false, earlier: true, snapshot: false} {
		x := &Exchange{node: currentPeers{}}
		x.noteOutrun(signature.NodeID{}, w, []int{0}, []message.Answer{message.Sealed}, []signature.Stat{sent}, slowPush)
		if _, got := x.outrun.get(peerPath{path: "dump"}); got != want {
			t.Errorf("sent with ctime %d, which is %d now: outrun is %v", sent.CTime, now.CTime, got)
		}
	}
}
