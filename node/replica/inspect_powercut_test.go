package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// Only what this node has changed lately is read again. In any other file rot would pass for a change.
func TestAfterPowerCut(t *testing.T) {
	self, ix := signature.NodeID{1}, index.NewMemory()
	cases := map[signature.Path]struct {
		by   signature.NodeID
		age  time.Duration
		kase signature.Case
		read bool
	}{
		"lately":   {by: self, age: writtenLately, read: true},
		"since":    {by: self, age: -time.Minute, read: true},
		"long ago": {by: self, age: writtenLately + time.Second},
		"received": {by: other.Node},
		"decided":  {by: self, kase: signature.Case{7}},
	}
	for p, tt := range cases {
		v := signature.Version{Dot: signature.Dot{Actor: signature.Actor{Node: tt.by}, Seq: 1}, Sig: file("content", 0o644), Case: tt.kase}
		ctime := epoch.Add(-tt.age).UnixNano()
		ix.Put(signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain},
			OnDisk: v.Sig, Stat: signature.Stat{CTime: ctime, Inspected: ctime + int64(time.Minute)}})
	}
	if n := AfterPowerCut(ix, self, epoch.UnixNano()); n != 2 {
		t.Errorf("%d files are read again", n)
	}
	for p, tt := range cases {
		if r, _ := ix.Get(p); r.Stat.Settled() == tt.read {
			t.Errorf("%s: read again: %v", p, !tt.read)
		}
	}
}
