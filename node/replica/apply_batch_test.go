package replica

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// Removals wait for paths that want their content, those for their folders, and folders for removals. Whatever one
// tree becomes, no such waits may form a circle. The simulation seldom gets there, since its contents are all different.
func TestAnyTreeBecomesAnyOther_I1(t *testing.T) {
	for seed := range uint64(1500) {
		rng := rand.New(rand.NewPCG(seed, 15))
		cfg := Config{Self: benchSelf, Eager: true, Window: []int{0, 1, 2, 5}[rng.IntN(4)], SlowCopy: rng.Int64N(2), Crowd: 2 * rng.IntN(2)}
		d := &modelDisk{Core: New(cfg, index.NewMemory(), Start{}), now: epoch, names: map[signature.Path]*modelInode{}}
		d.play(PeerUp{ID: benchPeer.Node})
		peer := shuffler{rng: rng, contents: 1 + rng.IntN(6), tree: map[signature.Path]signature.Version{}}
		for range 3 {
			before := d.String()
			cs := peer.shuffle()
			d.play(HeadIn{ID: benchPeer.Node, Known: cs.Known, Applied: cs.Known})
			d.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
			if d.compare(peer.tree); d.fault != "" {
				t.Fatalf("seed %d: %s\nbefore: %s\nafter:  %s", seed, d.fault, before, d)
			}
		}
	}
}

// A file that is in nobody's way does wait for a folder whose name it takes. It would be fetched otherwise.
func TestFileIsMovedOverAFolder(t *testing.T) {
	d := &modelDisk{Core: newBench(t).Core, now: epoch, names: map[signature.Path]*modelInode{}}
	folder, absent := benchVersion(0, signature.Folder).Sig, signature.Signature{Type: signature.Absent}
	d.play(changesetOf(3, map[signature.Path]signature.Version{
		"d": othersVersion(1, folder), "d/old": othersVersion(2, file("old", 0o644)), "f": othersVersion(3, file("moved", 0o644))}))
	moved, fetches := d.names["f"], d.Counters().Fetches
	d.play(changesetOf(6, map[signature.Path]signature.Version{
		"d": othersVersion(4, file("moved", 0o644)), "d/old": othersVersion(5, absent), "f": othersVersion(6, absent)}))
	if moved == nil || d.names["d"] != moved || d.Counters().Fetches != fetches || d.fault != "" {
		t.Errorf("%s; %d further fetches %s", d, d.Counters().Fetches-fetches, d.fault)
	}
}

// A shuffler is a peer that makes its tree anew, of few names and contents.
type shuffler struct {
	rng      *rand.Rand
	contents int
	seq      int
	tree     map[signature.Path]signature.Version
}

// shuffle returns the changeset from the last tree to a new one.
func (s *shuffler) shuffle() (cs signature.Changeset) {
	record := func(p signature.Path, sig signature.Signature) signature.Version {
		s.seq++
		v := benchVersion(s.seq, sig.Type)
		v.Sig = sig
		cs.Paths = append(cs.Paths, signature.PathVersions{Path: p, Versions: []signature.Version{v}})
		return v
	}
	old := s.tree
	s.tree = map[signature.Path]signature.Version{}
	var files []signature.Version
	var fill func(prefix signature.Path)
	fill = func(prefix signature.Path) {
		for _, name := range []signature.Path{"a", "a.1", "b"} {
			switch p, kind := prefix+name, s.rng.IntN(10); {
			case kind < 3 && len(prefix) < 4:
				s.tree[p] = record(p, benchVersion(0, signature.Folder).Sig)
				fill(p + "/")
			case kind == 3 && len(files) > 0:
				mate := files[s.rng.IntN(len(files))]
				mate.Sig.Group = mate.Dot
				s.tree[p] = record(p, mate.Sig)
			case kind == 4:
				s.tree[p] = record(p, file("", 0o644))
			case kind < 8:
				s.tree[p] = record(p, file(fmt.Sprint(s.rng.IntN(s.contents)), 0o644))
				files = append(files, s.tree[p])
			}
		}
	}
	fill("")
	for _, p := range slices.Sorted(maps.Keys(old)) {
		if _, stays := s.tree[p]; !stays {
			record(p, signature.Signature{Type: signature.Absent})
		}
	}
	cs.Since = signature.VersionVector{benchPeer: uint64(s.seq - len(cs.Paths))}
	cs.Known = signature.VersionVector{benchPeer: uint64(s.seq)}
	return cs
}

// A modelDisk carries out what its core asks for, and notes the first thing that a real disk would refuse.
type modelDisk struct {
	*Core
	now    time.Time
	names  map[signature.Path]*modelInode
	inodes uint64
	fault  string
}

type modelInode struct {
	sig    signature.Signature
	number uint64
}

func (d *modelDisk) require(ok bool, format string, args ...any) {
	if !ok && d.fault == "" {
		d.fault = fmt.Sprintf(format, args...)
	}
}

// play steps the core with an event and all that follows from it within a minute.
func (d *modelDisk) play(ev Event) {
	events, end := []Event{ev}, d.now.Add(time.Minute)
	for steps := 0; len(events) > 0 && d.fault == ""; steps++ {
		d.require(steps < 10_000, "steps without end")
		fx := d.Step(d.now, events[0])
		events = append(events[1:], perfect(Effects{Fetch: fx.Fetch}, d.now, nil)...)
		if len(fx.Apply) > 0 {
			events = append(events, d.apply(fx.Apply))
		}
		if len(fx.Inspect) > 0 {
			var seen Inspected
			for _, t := range fx.Inspect {
				seen.Results = append(seen.Results, InspectResult{Task: t, Found: d.inspect(t.Path)})
			}
			events = append(events, seen)
		}
		if len(events) == 0 && !fx.Wake.IsZero() && fx.Wake.Before(end) {
			d.now, events = fx.Wake.Add(time.Millisecond), []Event{Tick{}}
		}
	}
}

func (d *modelDisk) inspect(p signature.Path) signature.Inspection {
	at := d.names[p]
	if at == nil {
		return signature.Inspection{Path: p, Sig: signature.Signature{Type: signature.Absent}}
	}
	stat := signature.Stat{Ino: at.number, Dev: 1, CTime: 1, Inspected: d.now.UnixNano()}
	for _, inode := range d.names {
		if inode == at {
			stat.Links++
		}
	}
	return signature.Inspection{Path: p, Sig: at.sig, Stat: stat}
}

func (d *modelDisk) apply(tasks []ApplyTask) (done Applied) {
	before := maps.Clone(d.names) // copies are made first
	for _, t := range tasks {
		at := d.names[t.Path]
		if up, ok := t.Path.Parent(); ok && t.Target.Exists() {
			d.require(d.inspect(up).Sig.Type == signature.Folder, "%s has no folder", t.Path)
		}
		for p := range d.names {
			d.require(t.Target.Type == signature.Folder || p == t.Path || !p.In(t.Path), "%s goes before %s", t.Path, p)
		}
		switch source := d.names[t.Name]; {
		case t.Source == FromLink || t.Source == FromMove:
			d.require(source != nil && source.sig.SameContent(t.Target), "%s has no source", t.Path)
			if at = source; t.Source == FromMove {
				delete(d.names, t.Name)
			}
		case t.Source == FromCopy:
			d.require(before[t.Name] != nil && before[t.Name].sig.SameContent(t.Target), "%s has no source", t.Path)
			at = nil
		case t.Source == FromStaging || at != nil && !at.sig.SameContent(t.Target):
			at = nil
		}
		if at == nil {
			d.inodes++
			at = &modelInode{number: d.inodes}
		}
		if d.names[t.Path], at.sig = at, t.Target; !t.Target.Exists() {
			delete(d.names, t.Path)
		}
	}
	for _, t := range tasks {
		done.Results = append(done.Results, ApplyResult{Task: t, Found: d.inspect(t.Path), Kept: t.Keep != nil})
	}
	return done
}

func (d *modelDisk) compare(tree map[signature.Path]signature.Version) {
	d.require(d.State().Pending == 0, "%d paths stay pending: %q", d.State().Pending, slices.Sorted(maps.Keys(d.pending.all)))
	d.require(len(d.names) == len(tree) && d.Seq() == 0, "%d names instead of %d; %d versions made", len(d.names), len(tree), d.Seq())
	for p, v := range tree {
		d.require(d.inspect(p).Sig == v.Sig.Bare(), "%s differs", p)
		for q, w := range tree {
			d.require((d.names[p] == d.names[q]) == (groupName(v) == groupName(w)), "%s and %s are linked wrongly", p, q)
		}
	}
}

func (d *modelDisk) String() (s string) {
	for _, p := range slices.Sorted(maps.Keys(d.names)) {
		at := d.names[p]
		s += fmt.Sprintf("%s=%s,%.2x,#%d ", p, at.sig.Type, at.sig.Hash.Sum[:1], at.number)
	}
	return s
}

// Whether an emptied file was rotated is found out without going through all equal files.
func TestManyEqualFilesAreEmptied_I12(t *testing.T) {
	const n, readsPerFile = 1000, 200
	g := newRig(t)
	g.receive(n, func(_ int, v *signature.Version) { v.Sig.Hash = hashOf("equal") })
	cs := signature.Changeset{Since: g.Known().Clone(), Known: signature.VersionVector{benchPeer: 3 * n}}
	for i := range n {
		v := benchVersion(2*n+i, signature.File)
		v.Sig = file("", 0o644)
		cs.Paths = append(cs.Paths, signature.PathVersions{Path: signature.Path(fmt.Sprintf("d/%05d", i)), Versions: []signature.Version{v}})
	}
	g.ix.reads = 0
	g.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
	if r := g.get("d/00000"); r.OnDisk.Size > 0 || g.State().Pending > 0 || g.ix.reads > n*readsPerFile {
		t.Errorf("%+v; %d records read", g.State(), g.ix.reads)
	}
}
