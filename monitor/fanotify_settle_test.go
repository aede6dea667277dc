//go:build linux

package monitor

import (
	"os"
	"testing"
)

// Hints wait for the rest of a change only while there may be one.
func TestACloseEndsAChange(t *testing.T) {
	needRoot(t, "for fanotify")
	root := fileSystem(t)
	r := start(t, Config{Root: root, Backend: Fanotify})
	ended := &r.m.sink.pending.ended
	f, err := os.Create(root + "/f")
	must(t, err)
	r.awaitHint("f")
	if ended.Load() {
		t.Error("the change has ended while the file is open")
	}
	must(t, f.Close())
	r.await("the close ends it", ended.Load)
	must(t, os.Remove(root+"/f"))
	r.await("a new file may follow a deletion", func() bool { return !ended.Load() })
}
