package replica

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// setAside fails if a parked path could go on, or if the applied vector does not fit the pending
// paths.
func setAside(t *testing.T, c *Core) {
	t.Helper()
	applied := c.known.Clone()
	for p, d := range c.pending.all {
		if k := d.dot.Actor; !d.dot.IsZero() && applied[k] >= d.dot.Seq {
			applied[k] = d.dot.Seq - 1
		}
		if at, rests := c.pending.resting.at[p]; rests && (!at.After(c.pending.retry[p].at) || !at.After(c.fetcher.refusedUntil(p, d.hash))) {
			continue
		}
		_, fetching := c.fetcher.running[p]
		found := c.fetcher.isStaged(p, d) || c.pending.hasLocalSource(p, d)
		if !c.pending.ready[p] && (!d.content || d.same || found || c.links.groups[d.group].len() > 0) {
			t.Errorf("%s could land and is set aside", p)
		}
		if d.content && !c.pending.lacking[d.lane()].Has(p) && !found && !fetching {
			t.Errorf("%s must be fetched and is set aside", p)
		}
	}
	if got := c.pending.applied(); !got.Equal(applied) {
		t.Errorf("landed %v, want %v", got, applied)
	}
	for p := range c.pending.ready {
		if c.pending.all[p] == nil {
			t.Errorf("%s is ready and not pending", p)
		}
	}
}

// Changesets are applied while fetches fail, files vanish from staging and the same contents come
// and go. Nothing that could go on stays parked.
func TestNothingIsLeftAside(t *testing.T) {
	for seed := range uint64(40) {
		luck := rand.New(rand.NewPCG(seed, seed))
		c := New(Config{Self: benchSelf}, index.NewMemory(), Start{})
		changesets := []signature.Changeset{{Known: signature.VersionVector{benchPeer: 40}}, {Known: signature.VersionVector{benchPeer: 60}}}
		for i := 1; i <= 60; i++ {
			v := benchVersion(i, signature.File)
			v.Sig.Size, v.Sig.Hash = int64(1+i%3*largeFile/2), hashOf(fmt.Sprint(i%30))
			cs := &changesets[0]
			if i > 40 { // links of the last ten of the first changeset, and others
				cs = &changesets[1]
				if i <= 50 {
					first := benchVersion(i-10, signature.File)
					v.Sig = changesets[0].Paths[i-11].Versions[0].Sig
					v.Sig.Group = first.Dot
				}
			}
			cs.Paths = append(cs.Paths, signature.PathVersions{Path: signature.Path(fmt.Sprintf("f%02d", i)), Versions: []signature.Version{v}})
		}
		unlucky := func() bool { return luck.IntN(5) == 0 }
		up := PeerUp{ID: benchPeer.Node, Known: changesets[1].Known.Clone(), Applied: changesets[1].Known.Clone()}
		events := []Event{up, ChangesetIn{From: benchPeer.Node, Changeset: changesets[0]}, Tick{}, ChangesetIn{From: benchPeer.Node, Changeset: changesets[1]}}
		now, ino := epoch, uint64(1)
		inodes := map[signature.Path]uint64{}
		for steps := 0; len(c.pending.all) > 0 || len(events) > 0; steps++ {
			if steps > 10000 {
				t.Fatalf("seed %d: undone: %+v", seed, c.State())
			}
			ev := Event(Tick{})
			if n := len(events); n > 0 {
				i := 0
				if steps > 3 {
					i = luck.IntN(n)
				}
				ev = events[i]
				events = slices.Delete(events, i, i+1)
			} else {
				now = now.Add(time.Second)
			}
			now = now.Add(time.Millisecond)
			fx := c.Step(now, ev)
			if setAside(t, c); t.Failed() {
				t.Fatalf("seed %d", seed)
			}
			for _, ev := range perfect(fx, now, &ino) {
				switch ev := ev.(type) {
				case Fetched:
					for i := range ev.Items {
						if unlucky() {
							ev.Items[i].Outcome = NotHere
						}
					}
				case Applied:
					for i := range ev.Results {
						res := &ev.Results[i]
						if unlucky() {
							res.Outcome, res.Found = NoSource, signature.Inspection{Sig: signature.Signature{Type: signature.Absent}}
							continue
						}
						if res.Task.Source == FromLink {
							res.Found.Stat.Ino, res.Found.Stat.Links = inodes[res.Task.Name], 2
						}
						inodes[res.Task.Path] = res.Found.Stat.Ino
					}
				}
				events = append(events, ev)
			}
		}
		if got := c.pending.applied(); !got.Equal(c.known) {
			t.Errorf("landed %v of %v", got, c.known)
		}
		for i := 31; i <= 40; i++ {
			if a, b := inodes[signature.Path(fmt.Sprintf("f%02d", i))], inodes[signature.Path(fmt.Sprintf("f%02d", i+10))]; a != b {
				t.Errorf("f%02d is inode %d, its link %d", i, a, b)
			}
		}
	}
}
