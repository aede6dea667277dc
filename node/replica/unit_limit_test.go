package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/wire"
)

// Two nodes that each changed many units while a third was unreachable keep merging. Divergences
// beyond the bound are dropped, and make room for a split.
func TestManyMarkedUnits_I1_I9(t *testing.T) {
	b := &bench{t: t, ix: index.NewMemory(), now: epoch, disk: map[signature.Path]signature.Inspection{}, ledger: map[signature.Path]signature.JournalEntry{}}
	b.Core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Unit: firstName}, b.ix, Start{Known: signature.VersionVector{}})
	b.step(Unreachable{IDs: []signature.NodeID{third.Node}})
	const each = maxUnits/2 + 100
	var all []signature.Path
	for i := range each {
		p := signature.Path(fmt.Sprintf("a%d", i))
		b.put(p, file("ours", 0o644), uint64(i+2), 1)
		all = append(all, p)
	}
	b.step(Hinted{Paths: all})
	b.wait(time.Second)
	b.made(each, "to begin with")
	b.step(PeerUp{ID: other.Node})
	ev := ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: each}}}
	for i := range each {
		p := signature.Path(fmt.Sprintf("b%04d", i))
		seq := uint64(i + 1)
		ev.Changeset.Paths = append(ev.Changeset.Paths, signature.PathVersions{Path: p, Versions: []signature.Version{othersVersion(seq, file("theirs", 0o644))}})
		ev.Changeset.Units = append(ev.Changeset.Units, signature.UnitState{Name: string(p), Divergences: []signature.Divergence{{Actor: other, Unreachable: third.Node, Seq: seq, Announced: seq}}})
	}
	said := func(fx Effects) (n int) {
		for _, x := range fx.Notices {
			if x.Kind == NoticeAlarm {
				t.Errorf("alarm: %s", x.Text)
			} else if x.Kind == NoticeTooManyUnits {
				n++
			}
		}
		return n
	}
	fx := b.Step(b.now, ev)
	if len(fx.Acks) != 1 || said(fx) != 1 {
		t.Errorf("taken in %v, notices %v", len(fx.Acks), fx.Notices)
	}
	last := ev.Changeset.Paths[each-1].Path
	if r, ok := b.ix.Get(last); !ok || len(r.Versions) != 1 {
		t.Errorf("%s is not listed: %+v", last, r)
	}
	if n := len(b.Units()); n != maxUnits {
		t.Errorf("remembers %d units, of at most %d", n, maxUnits)
	}
	// A split that others have found has to be known.
	late := changesetOf(each+1, map[signature.Path]signature.Version{"d": othersVersion(each+1, file("theirs", 0o644))})
	late.Changeset.Units = []signature.UnitState{{Name: "d", Split: signature.Split{Round: 1, Found: signature.VersionVector{other: each + 1}, Parties: []signature.Party{{Actor: other}, {Actor: third}}}}}
	late.Changeset.Known[third] = 0
	fx = b.Step(b.now, late)
	if len(fx.Acks) != 1 || b.SplitBlocks("d") == "" || len(b.Units()) != maxUnits {
		t.Errorf("taken in %v, held %q, %d units; %v", len(fx.Acks), b.SplitBlocks("d"), len(b.Units()), fx.Notices)
	}
	b.step(HoldUnit{Unit: "e", On: true})
	if b.SplitBlocks("e") == "" || len(b.Units()) != maxUnits {
		t.Errorf("held %q, %d units", b.SplitBlocks("e"), len(b.Units()))
	}
	if n := len(b.units.splits); n != maxUnits {
		t.Errorf("%d units are found by name after two have made room", n)
	}
	// As many splits as are remembered, and one more, are refused whole.
	rogue := ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: each + 2}, Since: signature.VersionVector{other: each + 1}}}
	for i := range maxUnits {
		u := late.Changeset.Units[0]
		u.Name = fmt.Sprintf("r%d", i)
		rogue.Changeset.Units = append(rogue.Changeset.Units, u)
	}
	fx = b.Step(b.now, rogue)
	if len(fx.Acks) != 0 || !slices.ContainsFunc(fx.Notices, func(n Notice) bool { return n.Kind == NoticeAlarm }) {
		t.Errorf("taken in %v, notices %v", len(fx.Acks), fx.Notices)
	}
}

// However many divergences and parties a peer makes up, a unit's state can be sent and read back.
func TestRogueMarksCanBeTold_I2_I9(t *testing.T) {
	b := apart(t)
	for n := range 3 {
		seq := uint64(n + 3)
		ev := changesetOf(seq, nil)
		u := signature.UnitState{Name: "c", Split: signature.Split{Round: 1, Found: signature.VersionVector{other: seq}}}
		for i := range signature.MaxDivergences {
			id := signature.NodeID{9, byte(n), byte(i >> 8), byte(i)}
			u.Divergences = append(u.Divergences, signature.Divergence{Actor: other, Unreachable: id, Seq: 1, Announced: 1})
			u.Split.Parties = append(u.Split.Parties, signature.Party{Actor: signature.Actor{Node: id, Incarnation: 1}})
		}
		ev.Changeset.Units = []signature.UnitState{u}
		b.step(ev)
	}
	b.step(theirs(true)) // one more divergence and party
	b.step(Unreachable{IDs: []signature.NodeID{third.Node}})
	b.put("c/f", file("ours again", 0o644), 2, 2)
	b.step(Hinted{Paths: []signature.Path{"c/f"}})
	b.wait(time.Second)
	units := b.Units()
	if len(units) != 1 || len(units[0].Divergences) != signature.MaxDivergences {
		t.Fatalf("%d units, %d marks", len(units), len(units[0].Divergences))
	}
	w := wire.NewWriter()
	signature.WriteUnitState(w, units[0].UnitState)
	r := wire.NewReader(w.Frame())
	if got := signature.ReadUnitState(r); r.Err() != nil || len(got.Split.Parties) != signature.MaxParties {
		t.Errorf("read back: %v, %d parties", r.Err(), len(got.Split.Parties))
	}
}
