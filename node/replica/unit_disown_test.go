package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// disowned is the bench's node after it has disowned all it ever made, connected with one
// that knows none of it.
func (b *bench) disowned(known signature.VersionVector) {
	b.Core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 2}, Unit: firstName}, b.ix,
		Start{Known: b.Known(), Units: b.Units(), Disowned: signature.VersionVector{{Node: signature.NodeID{1}, Incarnation: 1}: 0}})
	fx := b.Step(b.now, Tick{})
	if !fx.Save {
		b.t.Error("what it says of units anew is not saved before it is told")
	}
	var seen Inspected
	for _, task := range fx.Inspect {
		seen.Results = append(seen.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
	}
	b.step(seen)
	b.step(PeerUp{ID: other.Node, Known: known})
	b.wait(2 * time.Second)
}

// nextCut is what the other node is told next.
func (b *bench) nextChangeset() signature.Changeset {
	b.t.Helper()
	for range 30 {
		b.now = b.now.Add(100 * time.Millisecond)
		for _, out := range b.Step(b.now, Acked{ID: other.Node, OK: false}).Changesets {
			return out.Changeset
		}
	}
	b.t.Fatal("nothing is told")
	return signature.Changeset{}
}

// A node that disowns its changes repeats their divergences as its new actor, so the peers still
// find the split.
func TestDisownedMarksAreMadeAnew_I9(t *testing.T) {
	b := apart(t)
	b.disowned(signature.VersionVector{})
	cs := b.nextChangeset()
	p := &bench{t: t, ix: index.NewMemory(), now: b.now, disk: map[signature.Path]signature.Inspection{}, ledger: map[signature.Path]signature.JournalEntry{}}
	p.Core = New(Config{Self: other, Unit: firstName}, p.ix, Start{Known: signature.VersionVector{}})
	p.step(Unreachable{IDs: []signature.NodeID{{1}}})
	p.put("c", signature.Signature{Type: signature.Folder, Mode: 0o750}, 1, 1)
	p.put("c/g", file("theirs", 0o644), 2, 1)
	p.step(Hinted{Paths: []signature.Path{"c", "c/g"}})
	p.wait(time.Second)
	p.made(2, "to begin with")
	fx := p.Step(p.now, ChangesetIn{From: signature.NodeID{1}, Changeset: cs})
	if len(fx.Acks) != 1 {
		t.Errorf("not taken in: %v", fx.Notices)
	}
	if p.SplitBlocks("c") == "" {
		t.Errorf("no split: %+v", cs.Units)
	}
}

// A split that it had found stays one, and its own branch is made again from its disk.
func TestDisownedLineIsMadeAnew_I8_I9(t *testing.T) {
	for _, decided := range []bool{false, true} {
		b := apart(t)
		b.step(theirs(true))
		if decided {
			b.decidedFor(signature.NodeID{1})
		}
		b.disowned(signature.VersionVector{other: 2})
		if held := b.SplitBlocks("c") != ""; held == decided {
			t.Errorf("decided %v: held %q", decided, b.SplitBlocks("c"))
		}
		cs := b.nextChangeset()
		p := New(Config{Self: other, Unit: firstName}, index.NewMemory(), Start{Seq: 2, Known: signature.VersionVector{other: 2}})
		if fx := p.Step(b.now, ChangesetIn{From: signature.NodeID{1}, Changeset: cs}); len(fx.Acks) != 1 {
			t.Errorf("decided %v: not taken in: %v", decided, fx.Notices)
		}
		if r, ok := b.ix.Get("c/f"); decided && (!ok || len(r.Versions) != 1 || r.Versions[0].Dot.Actor != b.cfg.Self) {
			t.Errorf("c/f lists %+v", r.Versions)
		}
		if u := b.units.splits["c"]; decided && (u.branch.Actor != b.cfg.Self || u.verdict.Branch != u.branch) {
			t.Errorf("line %v of verdict %+v", u.branch, u.verdict)
		}
	}
}
