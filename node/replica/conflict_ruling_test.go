package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

func but(s signature.Signature, change func(*signature.Signature)) signature.Signature {
	change(&s)
	return s
}

func attributes(pairs ...string) signature.Xattrs {
	var xs []signature.Xattr
	for i := 0; i < len(pairs); i += 2 {
		xs = append(xs, signature.Xattr{Name: pairs[i], Value: pairs[i+1]})
	}
	return signature.EncodeXattrs(xs)
}

// ruled lets this node make mine of a file, and another one theirs, which began with the same
// version and have not heard of each other; it returns what is ruled, and what was said to be lost.
func ruled(t *testing.T, base, mine, theirs signature.Signature, later bool) (signature.Signature, []signature.Version) {
	t.Helper()
	b := newBench(t)
	b.put("f", base, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"f": othersVersion(1, base)})
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	b.step(HeadIn{ID: other.Node, Known: signature.VersionVector{other: 1}, Applied: signature.VersionVector{other: 1}})
	b.put("f", mine, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	v := othersVersion(2, theirs)
	v.Stamp = b.get("f").Versions[0].Stamp - 1
	if later {
		v.Stamp += 2
	}
	b.step(HeadIn{ID: other.Node, Known: signature.VersionVector{other: 2}, Applied: signature.VersionVector{other: 2}})
	b.receive(2, map[signature.Path]signature.Version{"f": v})
	r := b.get("f")
	if len(r.Versions) != 2 {
		t.Fatalf("listed %v", r.Versions)
	}
	tt, _ := b.targetOf(r)
	u := b.conflicts.rule(r, tt)
	return u.sig.Bare(), u.lost
}

// What only one side has changed survives, whichever change is the later.
func TestWhatOneSideChangedSurvives(t *testing.T) {
	base := but(file("one", 0o644), func(s *signature.Signature) { s.Xattrs = attributes("user.a", "1", "user.b", "1") })
	for _, later := range []bool{false, true} {
		mine := but(base, func(s *signature.Signature) {
			s.Mode, s.UID, s.Xattrs = 0o600, 33, attributes("system.posix_acl_access", "acl", "user.a", "2", "user.b", "1")
		})
		theirs := but(file("two", 0o644), func(s *signature.Signature) { s.MTime++; s.Xattrs = attributes("user.a", "1") })
		want := but(theirs, func(s *signature.Signature) {
			s.Mode, s.UID, s.Xattrs = 0o600, 33, attributes("system.posix_acl_access", "acl", "user.a", "2")
		})
		if got, lost := ruled(t, base, mine, theirs, later); got != want || len(lost) > 0 {
			t.Errorf("content there, access here (later: %v): %+v, lost %v", later, got, lost)
		}
		if got, lost := ruled(t, base, theirs, mine, later); got != want || len(lost) > 0 {
			t.Errorf("content here, access there (later: %v): %+v, lost %v", later, got, lost)
		}
		// Owner and mode are one: what both have changed is the later one's, and the other is kept.
		chown, chmod := but(base, func(s *signature.Signature) { s.UID = 33 }), but(base, func(s *signature.Signature) { s.Mode = 0o600 })
		want, loser := chown, chmod
		if later {
			want, loser = chmod, chown
		}
		if got, lost := ruled(t, base, chown, chmod, later); got != want || len(lost) != 1 || lost[0].Sig.Bare() != loser {
			t.Errorf("owner here, mode there (later: %v): %+v, lost %v", later, got, lost)
		}
	}
}

// Nobody gets rights by a content that another has put there.
func TestContentMeetsNoRightsOfAnother(t *testing.T) {
	base := file("one", 0o755)
	edited := file("two", 0o755)
	rights := but(base, func(s *signature.Signature) {
		s.Mode, s.Xattrs = 0o6755, attributes(signature.Capability, "all", "user.a", "1")
	})
	want := but(edited, func(s *signature.Signature) { s.Xattrs = attributes("user.a", "1") })
	for _, later := range []bool{false, true} {
		if got, _ := ruled(t, base, rights, edited, later); got != want {
			t.Errorf("rights here, content there (later: %v): %+v", later, got)
		}
		if got, _ := ruled(t, base, edited, rights, later); got != want {
			t.Errorf("content here, rights there (later: %v): %+v", later, got)
		}
	}
	// Who has written it where it had them has given them to it.
	old, now := but(base, func(s *signature.Signature) { s.Mode = 0o4755 }), but(edited, func(s *signature.Signature) { s.Mode = 0o4755 })
	less := but(old, func(s *signature.Signature) { s.Mode = 0o4750 })
	if got, _ := ruled(t, old, now, less, true); got.Mode != 0o4750 || got.Hash != now.Hash {
		t.Errorf("a new content with the rights of the old: %+v", got)
	}
}

// A newcomer's copy takes the metadata of the winning version, and is no version itself.
func TestNewcomerFollows(t *testing.T) {
	began := func(s int64) signature.Actor {
		return signature.Actor{Node: signature.NodeID{1}, Incarnation: signature.NewIncarnation(epoch.Add(time.Duration(s)*time.Second), 5)}
	}
	for _, tt := range []struct {
		name string
		self signature.Actor
		made uint64
	}{{"began later", began(60), 0}, {"was there before", began(-60), 1}} {
		b := newBench(t)
		b.cfg.Self = tt.self
		b.now = epoch.Add(time.Hour)
		theirs := othersVersion(1, but(file("one", 0o600), func(s *signature.Signature) { s.UID = 33 }))
		theirs.Stamp = epoch.UnixNano()
		b.receive(1, map[signature.Path]signature.Version{"f": theirs})
		b.put("f", but(file("one", 0o644), func(s *signature.Signature) { s.MTime += 1e9 }), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"f"}})
		b.made(tt.made, tt.name)
		if tt.made > 0 {
			continue
		}
		if len(b.apply) != 1 || b.apply[0].Target != theirs.Sig {
			t.Errorf("%s: asked for %+v", tt.name, b.apply)
		}
	}
}

// A node that comes back hears at once that the other has changed a file, and only then finds
// its own change: what both were made from is what it knew the other to have when it went.
func TestBaseIsKnownAfterARestart(t *testing.T) {
	b := newBench(t)
	base := file("one", 0o644)
	b.put("f", base, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"f": othersVersion(1, base)})
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	one, two := signature.VersionVector{other: 1}, signature.VersionVector{other: 2}
	b.Core = New(b.cfg, b.ix, Start{Seq: b.Seq(), Known: b.Known(), Members: map[signature.NodeID]signature.VersionVector{other.Node: one}})
	b.step(PeerUp{ID: other.Node, Known: two, Applied: two})
	b.put("f", but(base, func(s *signature.Signature) { s.MTime++ }), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.receive(2, map[signature.Path]signature.Version{"f": othersVersion(2, but(base, func(s *signature.Signature) { s.UID = 33 }))})
	if got, is := b.conflicts.baseOf(b.get("f")); is != yes || got != base {
		t.Errorf("%v, %+v of %v", is, got, b.get("f").Versions)
	}
}

// A name that is linked to a file before its disk shows what a verdict has merged does not show
// that either.
func TestLinkedBeforeAMergeIsShown(t *testing.T) {
	b := newBench(t)
	b.put("f", file("one", 0o644), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	r := b.get("f")
	merged := r.Versions[0]
	merged.Sig.MTime-- // as somebody else has touched it
	r.Versions, r.Applied.Version = []signature.Version{merged}, partlyApplied(merged)
	b.put("f", file("one", 0o644), 7, 2)
	b.put("d", file("one", 0o644), 7, 2)
	b.Core.put(r)
	l := b.inspect("d", signature.Signature{}, signature.Stat{})
	b.recorder.record(b.now, b.now.UnixNano(), b.get("d"), l, l.Sig, new(Effects))
	d := b.get("d")
	if !d.OnDisk.Exists() || d.OnDisk == d.Applied.Version.Sig.Bare() || !isPartlyApplied(d.Applied.Version) {
		t.Errorf("shows %+v as %+v", d.OnDisk, d.Applied)
	}
}

// Who has not got a content decides nothing that chooses it: its author may have replaced it
// before it hears of that, and then nobody has it.
func TestNoVerdictWithoutItsContent(t *testing.T) {
	b := newBench(t)
	base := file("one", 0o644)
	b.put("f", base, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"f": othersVersion(1, base)})
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got}}})
	b.fetch = nil
	b.step(HeadIn{ID: other.Node, Known: signature.VersionVector{other: 1}, Applied: signature.VersionVector{other: 1}})
	b.put("f", but(base, func(s *signature.Signature) { s.Mode = 0o600 }), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	edited := othersVersion(2, but(file("two", 0o644), func(s *signature.Signature) { s.MTime++ }))
	edited.Stamp = b.get("f").Versions[0].Stamp + 1
	b.step(HeadIn{ID: other.Node, Known: signature.VersionVector{other: 2}, Applied: signature.VersionVector{other: 2}})
	b.receive(2, map[signature.Path]signature.Version{"f": edited})
	b.wait(2 * electionTimeout)
	if n := b.Counters().Verdicts; n != 0 || b.fetch == nil {
		t.Fatalf("%d verdicts without the content, asked for %+v", n, b.fetch)
	}
}

func TestLoserIsFetchedWithTheLiveFileAsBasis(t *testing.T) {
	b := newBench(t)
	b.put("f", file("ours", 0o644), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	loser := othersVersion(1, file("theirs", 0o644))
	b.step(HeadIn{ID: other.Node, Known: signature.VersionVector{other: 1}, Applied: signature.VersionVector{other: 1}})
	b.receive(1, map[signature.Path]signature.Version{"f": loser})
	b.wait(2 * electionTimeout)
	for _, task := range b.asked {
		b.step(storedOne(task, false)) // the conflict store lacks it
	}
	b.wait(time.Second)
	if b.fetch == nil || b.fetch.Items[0].Hash != loser.Sig.Hash || !b.fetch.Items[0].Basis {
		t.Errorf("asked for %+v", b.fetch)
	}
}

// A node that has applied a path with siblings has the winning version. Its next change is not made
// from a sibling, whose content it never had.
func TestWhatIsNotShownFirstIsNoBase(t *testing.T) {
	b := newBench(t)
	one := file("one", 0o644)
	b.put("f", one, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	mine := b.get("f").Versions[0]
	theirs := othersVersion(1, file("two", 0o644))
	theirs.Stamp = mine.Stamp + int64(time.Minute)
	b.receive(1, map[signature.Path]signature.Version{"f": theirs})
	both := signature.VersionVector{other: 1, mine.Dot.Actor: mine.Dot.Seq}
	b.step(HeadIn{ID: other.Node, Known: both, Applied: both})
	b.put("f", but(one, func(s *signature.Signature) { s.MTime++ }), 7, 1) // before theirs is applied here
	b.step(Hinted{Paths: []signature.Path{"f"}})
	edited := othersVersion(2, file("three", 0o644))
	edited.Stamp = theirs.Stamp + 1
	r := b.get("f")
	again, found := signature.Version{}, false
	for _, v := range r.Versions {
		if v.Dot.Actor == mine.Dot.Actor && v.Dot != mine.Dot {
			again, found = v, true
		}
	}
	if !found {
		t.Fatalf("listed %v", r.Versions)
	}
	r.Versions = []signature.Version{edited, again}
	if base, is := b.conflicts.baseOf(r); is != no {
		t.Errorf("%+v is taken for what both were made from", base)
	}
}

// One verdict merges a touch with an edit. Another lets the touch beat what has replaced that edit.
func TestCrossingVerdictsBringNoContentBack(t *testing.T) {
	base := file("one", 0o644)
	touched := signature.Version{Sig: but(base, func(s *signature.Signature) { s.MTime++ }), Case: signature.Case{1}}
	merged := signature.Version{Sig: file("two", 0o644), Case: signature.Case{2}}
	var u ruling
	if u.merge(base, []signature.Version{touched, merged}); u.sig != touched.Sig {
		t.Errorf("ruled %+v", u.sig)
	}
}
