package splitbrain

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/failover/handover"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/verdict"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/transfer/message"
)

// Nodes that have not lost each other are one side, and the parties' order does not matter
// for who is with whom.
func TestSidesOf(t *testing.T) {
	id := func(b byte) signature.NodeID { return signature.NodeID{b} }
	party := func(b byte) replica.SplitSide {
		return replica.SplitSide{Node: id(b), Nodes: []signature.NodeID{id(b)}, Changes: []replica.SplitChange{{Path: signature.Path(string(rune('a' + b)))}}}
	}
	lost := func(a, b byte) signature.Divergence {
		return signature.Divergence{Actor: signature.Actor{Node: id(a), Incarnation: 1}, Unreachable: id(b)}
	}
	for _, tt := range []struct {
		name        string
		parties     []byte
		divergences []signature.Divergence
		want        [][]byte
	}{
		{"two", []byte{1, 2}, []signature.Divergence{lost(1, 2), lost(2, 1)}, [][]byte{{1}, {2}}},
		{"nobody was lost", []byte{1, 2}, nil, [][]byte{{1}, {2}}},
		{"one against two", []byte{1, 2, 3}, []signature.Divergence{lost(1, 2), lost(1, 3), lost(2, 1), lost(3, 1)}, [][]byte{{1}, {2, 3}}},
		{"two against one", []byte{1, 2, 3}, []signature.Divergence{lost(3, 2), lost(1, 3)}, [][]byte{{1, 2}, {3}}},
		{"each alone", []byte{1, 2, 3}, []signature.Divergence{lost(1, 2), lost(2, 3), lost(3, 1)}, [][]byte{{1}, {2}, {3}}},
		{"who sees both goes with the first", []byte{1, 2, 3}, []signature.Divergence{lost(1, 3), lost(3, 1)}, [][]byte{{1, 2}, {3}}},
	} {
		var parties []replica.SplitSide
		for _, b := range tt.parties {
			parties = append(parties, party(b))
		}
		var got [][]byte
		changes := 0
		for _, s := range sidesOf(parties, tt.divergences) {
			var ids []byte
			for _, n := range s.Nodes {
				ids = append(ids, n[0])
			}
			got = append(got, ids)
			changes += len(s.Changes)
			if s.Node != s.Nodes[0] {
				t.Errorf("%s: %v speaks for %v", tt.name, s.Node, s.Nodes)
			}
		}
		if diff := cmp.Diff(tt.want, got); diff != "" || changes != len(parties) {
			t.Errorf("%s: %d changes, %s", tt.name, changes, diff)
		}
	}
}

// What a side made of a path is told from what the other made of it, or from what this
// disk shows; when, from the stamp, if it can be.
func TestChangesOf(t *testing.T) {
	since := time.Unix(1000, 0).UTC()
	a, b := signature.NodeID{1}, signature.NodeID{2}
	file := func(content byte, mtime int64) signature.Signature {
		return signature.Signature{Type: signature.File, MTime: mtime * 1e9, Size: 5, Hash: signature.Hash{Algorithm: signature.SHA256, Sum: [32]byte{content}}}
	}
	folder := signature.Signature{Type: signature.Folder, MTime: 1005e9}
	gone := signature.Signature{Type: signature.Absent}
	change := func(p string, by signature.NodeID, seq uint64, sig signature.Signature, stamp int64) replica.SplitChange {
		return replica.SplitChange{Path: signature.Path(p), Version: signature.Version{Dot: signature.Dot{Actor: signature.Actor{Node: by, Incarnation: 1}, Seq: seq}, Sig: sig, Stamp: stamp * 1e9}}
	}
	sides := []replica.SplitSide{
		{Node: a, Nodes: []signature.NodeID{a}, Changes: []replica.SplitChange{
			change("c1/both", a, 1, file(1, 1010), 1010), change("c1/mine", a, 2, file(1, 1011), 1011), change("c1/deleted", a, 3, gone, 1012), change("c1/mode", a, 4, file(3, 500), 1013),
			change("c1/own", a, 5, file(7, 500), 1014),
		}},
		{Node: b, Nodes: []signature.NodeID{b}, Changes: []replica.SplitChange{
			change("c1/both", b, 1, file(2, 1020), 1020), change("c1", b, 2, folder, 1021), change("c1/new", b, 3, file(4, 1022), 1022), change("c1/mode", b, 4, file(3, 500), 1023),
			change("c1/old", b, 5, file(5, 600), 601), change("c1/link", b, 6, file(6, 1024), 1024), change("c1/was", b, 7, gone, 1025),
		}},
	}
	onDisk := map[signature.Path]signature.Signature{"c1": folder, "c1/both": file(1, 1010), "c1/mine": file(1, 1011), "c1/own": file(7, 500), "c1/old": file(9, 10), "c1/link": {Type: signature.Symlink}, "c1/was": file(9, 10)}
	held := map[signature.Path]signature.Dot{"c1/mine": sides[0].Changes[1].Version.Dot, "c1/own": sides[0].Changes[4].Version.Dot}
	here := func(p signature.Path) (signature.Signature, signature.Dot) {
		s, ok := onDisk[p]
		if !ok {
			s.Type = signature.Absent
		}
		return s, held[p]
	}
	at := func(sec int64) *time.Time { t := time.Unix(sec, 0).UTC(); return &t }
	want := [][]verdict.Change{
		{
			{Path: "both", Kind: verdict.Edited, Seen: at(1010), Mtime: at(1010), Size: 5}, {Path: "mine", Kind: verdict.Edited, Seen: at(1011), Mtime: at(1011), Size: 5},
			{Path: "deleted", Kind: verdict.Deleted, Seen: at(1012)}, {Path: "mode", Kind: verdict.Metadata, Seen: at(1013), Mtime: at(500), Size: 5},
			{Path: "own", Kind: verdict.Metadata, Seen: at(1014), Mtime: at(500), Size: 5},
		},
		{
			{Path: "both", Kind: verdict.Edited, Seen: at(1017), Mtime: at(1020), Size: 5}, {Path: ".", Kind: verdict.Metadata, Folder: true, Seen: at(1018), Mtime: at(1005)},
			{Path: "new", Kind: verdict.Created, Seen: at(1019), Mtime: at(1022), Size: 5}, {Path: "mode", Kind: verdict.Metadata, Seen: at(1020), Mtime: at(500), Size: 5},
			{Path: "old", Kind: verdict.Edited, Mtime: at(600), Size: 5}, {Path: "link", Kind: verdict.Type, Seen: at(1021), Mtime: at(1024), Size: 5}, {Path: "was", Kind: verdict.Deleted, Seen: at(1022)},
		},
	}
	for i, ahead := range []time.Duration{0, 3 * time.Second} {
		got := slices.Collect(changesOf("c1", sides, i, here, &since, map[signature.NodeID]time.Duration{sides[i].Node: ahead}))
		if diff := cmp.Diff(want[i], got); diff != "" {
			t.Errorf("side %d: %s", i, diff)
		}
	}
	for p := range changesOf(".", []replica.SplitSide{{Changes: []replica.SplitChange{{Path: "x/y"}}}}, 0, here, nil, nil) {
		if p.Path != "x/y" || p.Seen == nil { // a deletion, whose time is its stamp
			t.Errorf("of the tree as one: %+v", p)
		}
	}
}

// Of the cases that were recorded the latest stay.
func TestDropOldest(t *testing.T) {
	dir := t.TempDir()
	for i, name := range []string{"c", "a", "b"} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		at := time.Unix(int64(1000+i), 0)
		if err := os.Chtimes(file, at, at); err != nil {
			t.Fatal(err)
		}
	}
	if err := dropOldest(dir, 3); err != nil {
		t.Fatal(err)
	}
	if all, err := os.ReadDir(dir); err != nil || len(all) != 3 {
		t.Errorf("%v, %v", all, err)
	}
	if err := dropOldest(dir, 2); err != nil {
		t.Fatal(err)
	}
	if all, err := os.ReadDir(dir); err != nil || len(all) != 2 || all[0].Name() != "a" || all[1].Name() != "b" {
		t.Errorf("%v, %v", all, err)
	}
}

// A party answers for units of whose split it knows, and for no others: whatever a peer
// asks about, nothing is run or remembered for it.
func TestSideOfNoSplit(t *testing.T) {
	units, err := unit.Parse("*")
	if err != nil {
		t.Fatal(err)
	}
	var loop shelltest.Loop
	tree := loop.Tree(&config.Tree{Name: "w", Path: "/w", Unit: "*", Units: units})
	tr := New(tree, nil, nil, nil, failover.NewUnits(tree, nil, &failover.Leases{}, nil), &handover.Operations{})
	self, other := signature.Actor{Node: signature.NodeID{2}, Incarnation: 1}, signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}
	split := func(name string) signature.UnitRecord {
		return signature.UnitRecord{Name: name, Split: signature.Split{
			Round: 1, Found: signature.VersionVector{other: 1}, Parties: []signature.Party{{Actor: other}, {Actor: self}}}}
	}
	loop.Replica = replica.New(replica.Config{Self: self, Unit: tr.tree.UnitOf}, index.NewMemory(),
		replica.Start{Known: signature.VersionVector{other: 1}, Units: []signature.UnitRecord{split("c")}})
	ask := func(name string, kase byte, run uint64) (message.SideReply, error) {
		body, err := tr.AnswerSide(t.Context(), unit.Name(name), other.Node, message.SideAsk{From: []signature.NodeID{other.Node}, Case: signature.Case{kase}, Run: run}.Encode())
		if err != nil {
			return message.SideReply{}, err
		}
		return message.DecodeSideReply(body)
	}
	for i := range uint64(3) {
		for range 2 { // a question that is asked again is about no other run
			if r, err := ask("c", 1, i); err != nil || r.Runs != i {
				t.Errorf("%d runs before: %+v, %v", i, r, err)
			}
		}
		if r, err := ask("d"+string(rune('0'+i)), 1, i); err == nil {
			t.Errorf("of a unit that is not split: %+v", r)
		}
	}
	if _, err := tr.AnswerSide(t.Context(), unit.Name("c"), signature.NodeID{3}, message.SideAsk{}.Encode()); err == nil {
		t.Error("answers who goes after it")
	}
	tr.askedAsParty["gone"] = caseRuns{} // its split is decided
	if r, err := ask("c", 2, 5); err != nil || r.Runs != 0 || len(tr.askedAsParty) != 1 {
		t.Errorf("of another case: %+v, %v; remembers %v", r, err, tr.askedAsParty)
	}
}

// As a folder's, its edits would be noise, and the other side would win without a look at them.
func TestFileThatHasReplacedAFolderIsNoFolder_I8(t *testing.T) {
	former := signature.FormerFolder{Set: true}
	sides := []replica.SplitSide{{Changes: []replica.SplitChange{
		{Path: "c1/edited", Version: signature.Version{Sig: signature.Signature{Type: signature.File, FormerFolder: former}}},
		{Path: "c1/deleted", Version: signature.Version{Sig: signature.Signature{Type: signature.Absent, FormerFolder: former}}},
	}}}
	unknown := func(signature.Path) (signature.Signature, signature.Dot) {
		return signature.Signature{}, signature.Dot{}
	}
	if got := slices.Collect(changesOf("c1", sides, 0, unknown, nil, nil)); got[0].Folder || !got[1].Folder {
		t.Errorf("%+v", got)
	}
}

func TestRestartedSideIsApartSinceTheOtherLostIt(t *testing.T) {
	lost := time.Unix(1e9, 0)
	sides := []verdict.Side{
		{Clock: &verdict.Clock{Ahead: verdict.Seconds(5 * time.Second)}},
		{Clock: &verdict.Clock{}, Since: new(lost.Add(time.Hour))},
		{Clock: &verdict.Clock{Ahead: verdict.Seconds(time.Second)}, Since: &lost},
	}
	for i, want := range []time.Time{lost.Add(4 * time.Second), lost.Add(time.Hour), lost} {
		if got := apartSince(sides, i); got == nil || !got.Equal(want) {
			t.Errorf("side %d: %v, not %v", i, got, want)
		}
	}
	if got := apartSince(sides[:1], 0); got != nil {
		t.Errorf("nobody knows it, and it is %v", got)
	}
}
