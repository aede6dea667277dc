package replica

import (
	"maps"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A bench is a core with an index and a disk, which the test changes as a user or an apply would.
type bench struct {
	*Core
	t       *testing.T
	ix      *index.Memory
	now     time.Time
	disk    map[signature.Path]signature.Inspection
	ledger  map[signature.Path]signature.JournalEntry // as the shell has it
	apply   []ApplyTask                               // asked for last
	asked   []StoreTask
	fetch   *FetchTask              // asked for last
	told    signature.VersionVector // applied, as peers were told last
	scans   []signature.Path
	adrift  signature.Mismatch // for the next restart
	unseen  bool               // its index tells nothing of its disk
	changed Span               // what inspections find
}

func newBench(t *testing.T) *bench {
	b := &bench{t: t, ix: index.NewMemory(), now: epoch, disk: map[signature.Path]signature.Inspection{}, ledger: map[signature.Path]signature.JournalEntry{}}
	b.restart()
	return b
}

// restart makes a new core from the state, all of which is durable.
func (b *bench) restart() {
	start := Start{Journal: nil, Known: signature.VersionVector{}, Mismatch: b.adrift, Unscanned: b.unseen}
	if b.Core != nil {
		start.Seq, start.Known = b.Seq(), b.Known()
		start.Unscanned = b.unseen || b.Unscanned()
	}
	for _, e := range b.ledger {
		start.Journal = append(start.Journal, e)
	}
	b.Core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, b.ix, start)
	b.step(PeerUp{ID: other.Node, Known: signature.VersionVector{}, Applied: signature.VersionVector{}})
}

// step plays an event, and every inspection that is asked for after it.
func (b *bench) step(ev Event) {
	b.t.Helper()
	for range 100 {
		fx := b.Step(b.now, ev)
		for _, e := range fx.Journal {
			b.ledger[e.Path] = e
		}
		for _, p := range fx.Cleared {
			delete(b.ledger, p)
		}
		if len(fx.Apply) > 0 {
			b.apply = fx.Apply
		}
		b.asked = append(b.asked, fx.Store...)
		if fx.Heads {
			b.told = b.Applied().Clone()
		}
		b.scans = append(b.scans, fx.Scans...)
		if len(fx.Fetch) > 0 {
			b.fetch = &fx.Fetch[0]
		}
		if len(fx.Inspect) == 0 {
			return
		}
		ev = b.results(fx.Inspect)
	}
	b.t.Fatal("looks without end")
}

func (b *bench) results(tasks []InspectTask) (seen Inspected) {
	for _, task := range tasks {
		seen.Results = append(seen.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat), Changed: b.changed})
	}
	return seen
}

func (b *bench) inspect(p signature.Path, onDisk signature.Signature, stat signature.Stat) signature.Inspection {
	l, ok := b.disk[p]
	if !ok {
		l.Sig = signature.Signature{Type: signature.Absent}
	}
	l.Path, l.Stat.Inspected = p, b.now.UnixNano()
	if onDisk.Exists() && stat.Settled() && l.Stat.Same(stat) {
		return signature.Inspection{Path: p, Stat: l.Stat, Unchanged: true}
	}
	return l
}

// wait lets time pass until nothing is due.
func (b *bench) wait(d time.Duration) {
	b.t.Helper()
	for end := b.now.Add(d); b.now.Before(end); {
		b.now = b.now.Add(10 * time.Millisecond)
		b.step(Tick{})
	}
}

// put puts something on the disk.
func (b *bench) put(p signature.Path, s signature.Signature, ino uint64, links uint32) {
	b.disk[p] = signature.Inspection{Sig: s, Stat: signature.Stat{Ino: ino, CTime: b.now.UnixNano(), Links: links}}
}

// did answers the apply that was asked for last.
func (b *bench) did(outcome Outcome) {
	b.t.Helper()
	if len(b.apply) == 0 {
		b.t.Fatal("no apply is under way")
	}
	var ev Applied
	for _, task := range b.apply {
		ev.Results = append(ev.Results, ApplyResult{Task: task, Outcome: outcome, Found: b.inspect(task.Path, signature.Signature{}, signature.Stat{})})
	}
	b.apply = nil
	b.step(ev)
}

func (b *bench) receive(known uint64, versions map[signature.Path]signature.Version) {
	b.t.Helper()
	b.step(changesetOf(known, versions))
}

func (b *bench) made(want uint64, when string) {
	b.t.Helper()
	if c := b.Counters(); c.VersionsMade+c.FolderVersionsMade != want {
		b.t.Errorf("%s: %d versions made, not %d: %+v", when, c.VersionsMade+c.FolderVersionsMade, want, maps.Collect(b.records()))
	}
}

func (b *bench) records() func(func(signature.Path, signature.Record) bool) {
	return func(yield func(signature.Path, signature.Record) bool) {
		b.ix.Ascend("", func(r signature.Record) bool { return yield(r.Path, r) })
	}
}

func file(content string, mode uint32) signature.Signature {
	return signature.Signature{Type: signature.File, Mode: mode, MTime: epoch.UnixNano(), Size: int64(len(content)), Hash: hashOf(content)}
}

// linkedPair is a bench that holds a and b, two names of one inode.
func linkedPair(t *testing.T) (b *bench, group signature.Dot) {
	b = newBench(t)
	one := othersVersion(1, file("one", 0o644))
	two := othersVersion(2, file("one", 0o644))
	two.Sig.Group = one.Dot
	b.put("a", one.Sig, 7, 2) // it is there already
	b.put("b", one.Sig, 7, 2)
	b.receive(2, map[signature.Path]signature.Version{"a": one, "b": two})
	b.step(Hinted{Paths: []signature.Path{"a", "b"}})
	b.wait(time.Second)
	b.made(0, "to begin with")
	if b.State().Pending != 0 {
		t.Fatalf("not held: %v", maps.Collect(b.records()))
	}
	return b, one.Dot
}

func grouped(seq uint64, s signature.Signature, group signature.Dot) signature.Version {
	v := othersVersion(seq, s)
	v.Sig.Group = group
	return v
}

func storedOne(task StoreTask, ok bool) Stored { return Stored{Results: []StoreResult{{task, ok}}} }
