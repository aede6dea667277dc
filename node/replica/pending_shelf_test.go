package replica

import (
	"fmt"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

const testWindow = 8

// joining returns a core that has just learned of n new files, named in the order of their dots.
func joining(n uint64) (*Core, Effects) {
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Window: testWindow}, index.NewMemory(), Start{})
	c.Step(epoch, PeerUp{ID: other.Node})
	ev := changesetOf(n, nil)
	for seq := uint64(1); seq <= n; seq++ {
		name := fmt.Sprintf("f%03d", seq)
		ev.Changeset.Add(signature.PathVersions{Path: signature.Path(name), Versions: []signature.Version{othersVersion(seq, file(name, 0o644))}})
	}
	return c, c.Step(epoch, ev)
}

// runOut does all that a core asks for without time passing. before may change each event.
func runOut(c *Core, fx Effects, before func(Event)) {
	ino := uint64(1 << 20)
	for events := perfect(fx, epoch, &ino); len(events) > 0; {
		before(events[0])
		fx = c.Step(epoch, events[0])
		if events = append(events[1:], perfect(fx, epoch, &ino)...); fx.Wake.Equal(epoch) {
			events = append(events, Tick{})
		}
	}
}

func TestShelvedFilesArePending_I12(t *testing.T) {
	const n = 200
	c, fx := joining(n)
	restarted := New(c.cfg, c.ix, Start{Known: c.Known()})
	for _, c := range []*Core{c, restarted} {
		status, _ := c.StatusOf(epoch, "f200")
		if s := c.State(); s.Pending != n || s.PendingBytes != 4*n || status != InFlight || len(c.pending.all) > testWindow {
			t.Fatalf("%+v, status %v, %d in memory", s, status, len(c.pending.all))
		}
	}
	runOut(c, fx, func(Event) {
		if in, left := len(c.pending.all), c.State().Pending; in > testWindow || int(c.Applied()[other]) > n-left {
			t.Fatalf("%d in memory, %d pending, applied %v", in, left, c.Applied())
		}
	})
	if s := c.State(); s != (State{}) || c.Applied()[other] != n {
		t.Errorf("in the end: %+v, applied %v", s, c.Applied())
	}
}

func TestMissingContentsDoNotHoldUpTheShelf_I12(t *testing.T) {
	c, fx := joining(100)
	runOut(c, fx, func(ev Event) {
		got, _ := ev.(Fetched)
		for i, it := range got.Items {
			if it.Dot.Seq <= 3*testWindow {
				got.Items[i].Outcome = NotHere
			}
		}
	})
	if s := c.State(); s.Pending != 3*testWindow {
		t.Errorf("%+v", s)
	}
}
