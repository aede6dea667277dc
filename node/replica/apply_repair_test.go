package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A corrupt content is fetched again for all names of the file, and kept when it is replaced. No
// version is made. A file that changed since it was read is left alone.
func TestSpoilt(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, index.NewMemory(), Start{})
	good := signature.Signature{Type: signature.File, Size: 4, Hash: hashOf("good")}
	first, second := othersVersion(1, good), othersVersion(2, good)
	second.Sig.Group = first.Dot
	stat := signature.Stat{Ino: 7, CTime: 1, Size: 4, Inspected: int64(time.Hour), Links: 2}
	for p, v := range map[signature.Path]signature.Version{"f": first, "link": second} {
		c.put(signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: good, Stat: stat})
	}
	c.known = signature.VersionVector{other: 2}
	c.Step(now, PeerUp{ID: other.Node, Known: signature.VersionVector{other: 2}, Applied: signature.VersionVector{other: 2}})
	bad := good
	bad.Hash = hashOf("baad")
	touched := stat
	touched.CTime = 9
	for name, ev := range map[string]Repair{
		"touched since":       {Found: signature.Inspection{Path: "f", Sig: bad, Stat: touched}, Hash: good.Hash},
		"of another content":  {Found: signature.Inspection{Path: "f", Sig: bad, Stat: stat}, Hash: hashOf("else")},
		"which is right":      {Found: signature.Inspection{Path: "f", Sig: good, Stat: stat}, Hash: good.Hash},
		"of a path not known": {Found: signature.Inspection{Path: "none", Sig: bad, Stat: stat}, Hash: good.Hash},
	} {
		if fx := c.Step(now, ev); fx.Save || len(fx.Fetch) > 0 || len(fx.Apply) > 0 {
			t.Errorf("%s: %+v", name, fx)
		}
	}

	fx := c.Step(now, Repair{Found: signature.Inspection{Path: "link", Sig: bad, Stat: stat}, Hash: good.Hash})
	if !fx.Save || len(fx.Fetch) != 1 || len(fx.Fetch[0].Items) == 0 {
		t.Fatalf("not fetched: %+v", fx)
	}
	for _, p := range []signature.Path{"f", "link"} {
		if r := c.get(p); r.OnDisk.Hash != bad.Hash || c.pending.all[p] == nil {
			t.Errorf("%s is taken for sound: %+v", p, r)
		}
		if _, serves := c.Serves(p, good.Hash); serves {
			t.Errorf("%s is offered to others", p)
		}
	}
	if l := c.Local(); len(l) > 0 {
		t.Errorf("told of as changed by a user, and made a version of once that may be: %v", l)
	}
	if l := c.Applied(); l[other] != 0 {
		t.Errorf("landed up to %d", l[other])
	}
	applied := map[signature.Path]ApplyTask{}
	for len(fx.Fetch)+len(fx.Apply) > 0 {
		var next Effects
		for _, f := range fx.Fetch {
			ev := Fetched{Batch: f.Batch}
			for _, it := range f.Items {
				if it.Hash != good.Hash {
					t.Errorf("fetches %+v", it)
				}
				ev.Items = append(ev.Items, FetchedItem{FetchItem: it, Outcome: Got})
			}
			next = c.Step(now, ev)
		}
		if len(fx.Apply) > 0 {
			var ev Applied
			for _, task := range fx.Apply {
				applied[task.Path] = task
				ev.Results = append(ev.Results, ApplyResult{Task: task, Outcome: Done, Kept: task.Keep != nil, Found: signature.Inspection{Path: task.Path, Sig: task.Target,
					Stat: signature.Stat{Ino: 8, CTime: 1, Inspected: int64(time.Hour), Links: 2}}})
			}
			next = c.Step(now, ev)
		}
		fx = next
	}
	for _, p := range []signature.Path{"f", "link"} {
		task := applied[p]
		if task.Expect.Hash != bad.Hash || task.Keep == nil || task.Target.Hash != good.Hash {
			t.Errorf("%s: %+v", p, task)
		}
		if r := c.get(p); !c.winnerApplied(r) || r.OnDisk.Hash != good.Hash {
			t.Errorf("%s: %+v", p, r)
		}
	}
	if n := c.count.VersionsMade; n != 0 || c.Seq() != 0 {
		t.Errorf("%d versions were made", n)
	}
}
