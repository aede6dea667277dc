package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A user writes to a, which an apply has just made, within a tick and before the apply links
// d with it: what d shows is the user's, too (seed 9793958689963511270).
func TestWrittenBeforeItIsLinked(t *testing.T) {
	s := newSim(history{nodes: 2}, rand.New(rand.NewPCG(1, 1)), nil)
	defer func() {
		if s.failure != "" {
			t.Error(s.failure)
		}
	}()
	defer s.caught()
	n := s.nodes[0]
	n.disk.coarse = 1e9
	was := s.fresh()
	sig := signature.Signature{Type: signature.File, Size: int64(len(was)), Hash: hashOf(was), Mode: 0o644, MTime: n.disk.stamp()}
	absent := signature.Signature{Type: signature.Absent}
	r := &fakeRun{
		inodes: map[signature.Path]uint64{},
		d:      n.disk, stop: -1, written: n.written,
		staged: func(replica.Staged) (string, bool) { return was, true },
		used:   func(replica.Staged) {},
		refuse: func(signature.Path) (replica.Outcome, bool) { return replica.Done, false },
		between: func() {
			if n.disk.names["a"].content == was {
				s.write(n, "a", s.fresh())
			}
		},
	}
	r.run([]replica.ApplyTask{
		{Path: "a", Target: sig, Expect: absent, Source: replica.FromStaging},
		{Path: "d", Target: sig, Expect: absent, Source: replica.FromLink, Name: "a", FromSig: sig},
	})
	if at := n.disk.names["d"]; at == nil || at != n.disk.names["a"] || at.content == was {
		t.Fatalf("the disk shows\n%s", n.disk)
	}
	n.tenants[0].judgeUnit()
}

// A node that was taken out and has lost its index finds what was deleted: that may come back,
// also where it has heard of the deletion since, which waits for it nowhere. What replaced it by
// something else does not go (seed 9951176573643595970).
func TestDeletedAndFoundByOneTakenOut(t *testing.T) {
	s := newSim(history{nodes: 3}, rand.New(rand.NewPCG(1, 1)), nil)
	n, c := s.nodes[0], pair{"a", "c001"}
	dot := func(seq uint64) signature.Dot { return signature.Dot{Actor: s.nodes[1].actor, Seq: seq} }
	s.past[c], s.origin[dot(2)] = dot(1), dot(1) // by a verdict
	for _, tt := range []struct {
		passed   bool
		versions signature.Version
		want     bool
	}{
		{true, signature.Version{Dot: dot(1), Sig: signature.Signature{Type: signature.Absent}}, true},
		{true, signature.Version{Dot: dot(2), Sig: signature.Signature{Type: signature.Absent}}, true},
		{true, signature.Version{Dot: dot(3), Sig: signature.Signature{Type: signature.Absent}}, false},
		{true, signature.Version{Dot: dot(1), Sig: signature.Signature{Type: signature.File}}, false},
		{false, signature.Version{Dot: dot(1), Sig: signature.Signature{Type: signature.Absent}}, false},
	} {
		if n.passed = tt.passed; n.unaware(c, []signature.Version{tt.versions}) != tt.want {
			t.Errorf("taken out %v, beside %s: not %v", tt.passed, showVersion(tt.versions), tt.want)
		}
	}
}

// So may a content whose replacement was deleted, once the tombstone is pruned, even that of a
// verdict (seed 16299810095894788885). While the pruned vector covers only the replacement, it may
// not.
func TestDeletedLaterAndFoundByACopy(t *testing.T) {
	s := newSim(history{nodes: 3}, rand.New(rand.NewPCG(1, 1)), nil)
	n, c := s.nodes[0], pair{"d", "c003"}
	change, tombstone, verdict := signature.Dot{Actor: s.nodes[1].actor, Seq: 1}, signature.Dot{Actor: s.nodes[2].actor, Seq: 1}, signature.Dot{Actor: n.actor, Seq: 1}
	s.told[change] = signature.Version{Dot: change, Sig: signature.Signature{Type: signature.File}}
	s.past[c], s.dead[change], s.origin[verdict] = change, tombstone, tombstone
	n.passed = true
	for _, tt := range []struct {
		gone signature.Dot
		want bool
	}{{change, false}, {tombstone, true}, {verdict, true}} {
		if err := n.ix.Commit(index.Meta{Actor: n.actor, Pruned: signature.VersionVector{tt.gone.Actor: tt.gone.Seq}}); err != nil {
			t.Fatal(err)
		}
		n.start()
		if n.unaware(c, nil) != tt.want {
			t.Errorf("with %s in the floor: not %v", showDot(tt.gone), tt.want)
		}
	}
}

// And so may a content that two changes replaced, if one was deleted and a verdict chose that
// deletion over the other. Until then the other change remains (seed 4865535380207925469).
func TestReplacedTwiceAndDeletedOnce(t *testing.T) {
	s := newSim(history{nodes: 3}, rand.New(rand.NewPCG(1, 1)), nil)
	n, c := s.nodes[0], pair{"b", "c003"}
	version := func(by *simNode, stamp int64, sig signature.Signature) signature.Version {
		v := signature.Version{Dot: signature.Dot{Actor: by.actor, Seq: 1}, Stamp: stamp, Sig: sig}
		s.told[v.Dot] = v
		return v
	}
	tombstone := version(s.nodes[1], 2, signature.Signature{Type: signature.Absent})
	change := version(s.nodes[2], 1, signature.Signature{Type: signature.File, Hash: hashOf("c011")})
	s.past[c] = change.Dot
	n.passed = true
	was := signature.Record{Path: c.path, Versions: []signature.Version{tombstone, change}}
	if n.unaware(c, was.Versions) {
		t.Error("what replaced it counts for nothing before there is a verdict")
	}
	verdict := version(n, 2, tombstone.Sig)
	verdict.Case = signature.Case{1}
	is := signature.Record{Path: c.path, Versions: []signature.Version{verdict}, Applied: signature.Applied{Version: verdict, Form: signature.Plain}}
	if n.spentOne(c.path, verdict, was, is); !n.unaware(c, is.Versions) {
		t.Error("it may not come back, though the verdict chose the deletion")
	}
}

// A user renames a file and changes its metadata. A power cut undoes the rename and keeps the
// metadata, as it may if names and inodes are written separately. Then the user has changed the old
// name, which may win over its replacement elsewhere. Not so if the metadata was undone too (seed
// 46590).
func TestChangedUnderANameThatWentWithThePower(t *testing.T) {
	seen := map[bool]bool{}
	for seed := range uint64(20) {
		s := newSim(history{nodes: 2}, rand.New(rand.NewPCG(1, 1)), nil)
		n, c := s.nodes[0], pair{"a", "c001"}
		n.disk.lazy = true
		s.write(n, c.path, c.content)
		n.disk.sync()
		s.rename(n, c.path, "d")
		s.chmod(n, "d")
		mode := n.disk.names["d"].mode
		n.losePower(rand.New(rand.NewPCG(seed, 1)))
		at := n.disk.names[c.path]
		if at == nil {
			continue
		}
		changed := at.mode == mode
		seen[changed] = true
		if s.puts[c] > 1 != changed {
			t.Errorf("with its facts changed %v: counts as put there by users %d times", changed, s.puts[c])
		}
	}
	if len(seen) != 2 {
		t.Errorf("power cuts that took the name back took the facts always or never: %v", seen)
	}
}

// A cloned machine makes a merge take the winning content for one that the other side had replaced.
// It must be kept all the same.
func TestMergeKeepsWhatWasShownFirst_I2(t *testing.T) {
	if s := play(draw(9834, oldMachine|clones|unserved), nil); s.failure != "" {
		t.Error(s.failure)
	}
}
