package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A countedIndex counts what is read.
type countedIndex struct {
	Index
	reads, searches int
}

func (c *countedIndex) Ascend(dir signature.Path, yield func(signature.Record) bool) {
	c.searches++
	c.Index.Ascend(dir, yield)
}

func (c *countedIndex) Get(p signature.Path) (signature.Record, bool) {
	c.reads++
	return c.Index.Get(p)
}

func (c *countedIndex) ByHash(h signature.Hash, yield func(signature.Path) bool) {
	c.Index.ByHash(h, func(p signature.Path) bool {
		c.reads++
		return yield(p)
	})
}

func (c *countedIndex) Since(k signature.VersionVector, yield func(signature.Record) bool) {
	c.Index.Since(k, func(r signature.Record) bool {
		c.reads++
		return yield(r)
	})
}

// A rig plays a core against a disk and a peer that do at once what it asks for, unless fail changes their answers.
type rig struct {
	*Core
	ix      *countedIndex
	now     time.Time
	wake    time.Time
	ino     uint64
	fail    func(Event)
	seen    func(Effects)
	fetched int // contents that were asked for
}

func newRig(t *testing.T) *rig {
	store, err := index.Open(t.TempDir(), index.Proof{BootID: "boot", Mount: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	g := &rig{ix: &countedIndex{Index: store}, now: epoch, fail: func(Event) {}, seen: func(Effects) {}}
	g.Core = New(Config{Self: benchSelf, Eager: true}, g.ix, Start{})
	g.play(PeerUp{ID: benchPeer.Node})
	return g
}

// play steps the core with an event and with all that follows from it.
func (g *rig) play(ev Event) {
	for events := []Event{ev}; len(events) > 0; events = events[1:] {
		g.fail(events[0])
		fx := g.Step(g.now, events[0])
		g.seen(fx)
		g.wake, events = fx.Wake, append(events, perfect(fx, g.now, &g.ino)...)
		for _, f := range fx.Fetch {
			g.fetched += len(f.Items)
		}
		for _, u := range fx.Sync {
			events = append(events, Synced{Unit: u, OK: true})
		}
		for _, t := range fx.Store {
			events = append(events, storedOne(t, !t.Asks()))
		}
	}
}

// wait lets time pass. Like the loop, it gives a tick only when the core has asked for one.
func (g *rig) wait(d time.Duration) {
	end := g.now.Add(d)
	for !g.wake.IsZero() && g.wake.Before(end) {
		if g.wake.After(g.now) {
			g.now = g.wake
		}
		g.play(Tick{})
	}
	g.now = end
}

// receive plays a changeset with the folder d and n files in it. change may alter each file's version.
func (g *rig) receive(n int, change func(i int, v *signature.Version)) {
	cs := signature.Changeset{Known: signature.VersionVector{benchPeer: uint64(n + 1)}}
	cs.Paths = append(cs.Paths, signature.PathVersions{Path: "d", Versions: []signature.Version{benchVersion(n+1, signature.Folder)}})
	for i := range n {
		v := benchVersion(i+1, signature.File)
		change(i, &v)
		cs.Paths = append(cs.Paths, signature.PathVersions{Path: signature.Path(fmt.Sprintf("d/%05d", i)), Versions: []signature.Version{v}})
	}
	g.play(HeadIn{ID: benchPeer.Node, Known: cs.Known, Applied: cs.Known})
	g.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
}
