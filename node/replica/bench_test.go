package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

var (
	benchPeer = signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}
	benchSelf = signature.Actor{Node: signature.NodeID{2}, Incarnation: 1}
)

func benchVersion(seq int, kind signature.Type) signature.Version {
	v := signature.Version{Dot: signature.Dot{Actor: benchPeer, Seq: uint64(seq)}, Stamp: epoch.UnixNano() + int64(seq)}
	v.Sig.Type = kind
	switch kind {
	case signature.File:
		v.Sig.Metadata = signature.Metadata{Mode: 0o644, MTime: v.Stamp}
		v.Sig.Size, v.Sig.Hash = 8, hashOf(fmt.Sprint(seq))
	case signature.Folder:
		v.Sig.Metadata = signature.Metadata{Mode: 0o755, MTime: v.Stamp}
	}
	return v
}

// benchTree fills an index with n applied files in folders, and returns the changeset that deletes
// them all and creates as many others.
func benchTree(store *index.Store, n int) (cs signature.Changeset) {
	seq := 0
	list := func(p signature.Path, kind signature.Type) {
		seq++
		cs.Paths = append(cs.Paths, signature.PathVersions{Path: p, Versions: []signature.Version{benchVersion(seq, kind)}})
	}
	hold := func(p signature.Path, v signature.Version) {
		stat := signature.Stat{Ino: v.Dot.Seq, Dev: 1, CTime: 1, Inspected: epoch.UnixNano(), Links: 1}
		store.Put(signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: v.Sig, Stat: stat})
	}
	for i := range n {
		from, to := signature.Path(fmt.Sprintf("old%03d", i/100)), signature.Path(fmt.Sprintf("new%03d", i/100))
		if i%100 == 0 {
			hold(from, benchVersion(3*n+i, signature.Folder))
			list(from, signature.Absent)
			list(to, signature.Folder)
		}
		name := signature.Path(fmt.Sprintf("/%06d", i))
		hold(from+name, benchVersion(5*n+i, signature.File))
		list(from+name, signature.Absent)
		list(to+name, signature.File)
	}
	cs.Known = signature.VersionVector{benchPeer: uint64(9 * n)}
	return cs
}

// A perfect disk and a perfect peer do at once what the core asks for.
func perfect(fx Effects, now time.Time, ino *uint64) (events []Event) {
	if len(fx.Apply) > 0 {
		ev := Applied{}
		for _, t := range fx.Apply {
			*ino++
			l := signature.Inspection{Path: t.Path, Sig: t.Target}
			if t.Target.Exists() {
				l.Stat = signature.Stat{Ino: *ino, Dev: 1, CTime: 1, Inspected: now.UnixNano(), Links: 1}
			}
			ev.Results = append(ev.Results, ApplyResult{Task: t, Found: l, Kept: t.Keep != nil})
		}
		events = append(events, ev)
	}
	for _, f := range fx.Fetch {
		ev := Fetched{Batch: f.Batch}
		for _, it := range f.Items {
			ev.Items = append(ev.Items, FetchedItem{FetchItem: it, Outcome: Got})
		}
		events = append(events, ev)
	}
	if len(fx.Inspect) > 0 {
		ev := Inspected{}
		for _, t := range fx.Inspect {
			ev.Results = append(ev.Results, InspectResult{Task: t, Found: signature.Inspection{Path: t.Path, Unchanged: true}})
		}
		events = append(events, ev)
	}
	return events
}

// benchmarkChangeset merges and applies n creations and n deletions.
func benchmarkChangeset(b *testing.B, n int) {
	for b.Loop() {
		b.StopTimer()
		store, err := index.Open(b.TempDir(), index.Proof{BootID: "boot", Mount: 1})
		if err != nil {
			b.Fatal(err)
		}
		commit := func(k signature.VersionVector) {
			if err := store.Commit(index.Meta{Actor: benchSelf, Known: k}); err != nil {
				b.Fatal(err)
			}
		}
		cs := benchTree(store, n)
		commit(nil)
		c := New(Config{Self: benchSelf}, store, Start{})
		c.Step(epoch, PeerUp{ID: benchPeer.Node, Known: cs.Known.Clone(), Applied: cs.Known.Clone()})
		b.StartTimer()
		steps, ino, now := 0, uint64(100*n), epoch
		for events := []Event{ChangesetIn{From: benchPeer.Node, Changeset: cs}}; len(events) > 0; steps++ {
			now = now.Add(time.Millisecond)
			fx := c.Step(now, events[0])
			if fx.Save {
				commit(c.Known())
			}
			events = append(events[1:], perfect(fx, now, &ino)...)
		}
		b.StopTimer()
		if s := c.State(); s.Pending > 0 || s.Dirty > 0 {
			b.Fatalf("undone after %d steps: %+v", steps, s)
		}
		b.ReportMetric(float64(steps), "steps/op")
		if err := store.Close(); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
}

func BenchmarkCut2000(b *testing.B)  { benchmarkChangeset(b, 2000) }
func BenchmarkCut20000(b *testing.B) { benchmarkChangeset(b, 20000) }

// BenchmarkHeads has 15 peers report a change one after the other.
func BenchmarkHeads(b *testing.B) {
	known := signature.VersionVector{}
	var peers []signature.NodeID
	for i := range byte(15) {
		peers = append(peers, signature.NodeID{10 + i})
		known[signature.Actor{Node: peers[i], Incarnation: 1}] = 1
	}
	c := New(Config{Self: benchSelf}, index.NewMemory(), Start{Known: known, Pruned: known})
	for _, id := range peers {
		c.Step(epoch, PeerUp{ID: id, Known: known, Applied: known, Digest: c.Digest()})
	}
	author := signature.Actor{Node: peers[0], Incarnation: 1}
	for b.Loop() {
		since := known.Clone()
		known[author]++
		c.Step(epoch, ChangesetIn{From: author.Node, Changeset: signature.Changeset{Since: since, Known: known.Clone()}})
		for _, id := range peers {
			c.Step(epoch, HeadIn{ID: id, Known: known, Applied: known, Digest: c.Digest()})
		}
	}
}
