package replica

import (
	"fmt"
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

// numbered returns n paths. The format gets the hundreds of each number, and the number.
func numbered(format string, n int) (paths []signature.Path) {
	for i := range n {
		paths = append(paths, signature.Path(fmt.Sprintf(format, i/100, i)))
	}
	return paths
}

func TestBystanders(t *testing.T) {
	for name, tt := range map[string]struct{ bulk, want []signature.Path }{
		"a flat folder":      {numbered("m/%d-%d", 5000), []signature.Path{"a/f", "m", "m.old/f", "m0", "z/x/f", "\xff"}},
		"many folders":       {numbered("m/%d/%d", 50_000), []signature.Path{"z"}},
		"many small folders": {numbered("m/%d-%d/f", 5000), []signature.Path{"z"}},
		"between two":        {append(numbered("lxc/a/%d/%d", 3000), numbered("lxc/c/%d/%d", 3000)...), []signature.Path{"z", "lxc/b/etc/hosts", "lxc/a/config"}},
		"folders at the top": {numbered("%d/%d", 5000), []signature.Path{"z/f"}},
		"files at the top":   {numbered("%d-%d", 5000), nil},
	} {
		if got := bystanders(ascenderOf(slices.Concat(tt.bulk, tt.want))); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestBystanderIsInspectedWithTheNextBatch_I12(t *testing.T) {
	g := newRig(t)
	fx := g.Step(g.now, Hinted{Paths: append(numbered("m/%d/%d", 5000), "a", "z")})
	times := map[signature.Path]int{}
	for _, task := range fx.Inspect {
		times[task.Path]++
	}
	if times["a"] != 1 || times["z"] != 1 || len(times) > 2*inspectBatch {
		t.Errorf("a %d times and z %d times, among %d", times["a"], times["z"], len(times))
	}
}

// nextChangeset gives each path a new version of the peer.
func (g *rig) nextChangeset(kind signature.Type, paths ...signature.Path) ChangesetIn {
	seq := int(g.known[benchPeer])
	cs := signature.Changeset{Known: signature.VersionVector{benchPeer: uint64(seq + len(paths))}}
	for i, p := range paths {
		cs.Add(signature.PathVersions{Path: p, Versions: []signature.Version{benchVersion(seq+i+1, kind)}})
	}
	return ChangesetIn{From: benchPeer.Node, Changeset: cs}
}

// Files are made in the order of their names, and removed in the opposite one.
func TestBystandersAreAppliedWithTheNextBatch_I12(t *testing.T) {
	g := newRig(t)
	g.cfg.Window = 50
	g.play(g.nextChangeset(signature.Folder, "m"))
	paths := slices.Concat([]signature.Path{"a"}, numbered("m/%d-%d", 2000), []signature.Path{"z"})
	for _, kind := range []signature.Type{signature.File, signature.Absent, signature.Folder} {
		var applied []signature.Path
		g.seen = func(fx Effects) {
			for _, task := range fx.Apply {
				applied = append(applied, task.Path)
			}
			for _, f := range fx.Fetch {
				if slices.ContainsFunc(f.Items, func(it FetchItem) bool { return it.Path == "z" }) && len(f.Items) > 2 {
					t.Errorf("z shares a fetch of %d", len(f.Items))
				}
			}
		}
		g.play(g.nextChangeset(kind, paths...))
		g.wait(vanishedMax)
		if last := max(slices.Index(applied, "a"), slices.Index(applied, "z")); len(applied) < len(paths) || last > 2*g.applier.batchSize() {
			t.Errorf("%v: number %d of %d", kind, last, len(applied))
		}
	}
}

// Changesets of a middling size are not shelved, so their deletions are all ready at once.
func TestExpressDeletionPassesABacklog_I12(t *testing.T) {
	g := newRig(t)
	many := numbered("m%d-%d", 4*applyBatch)
	g.play(g.nextChangeset(signature.File, append(many, "a", "b")...))
	running := g.Step(g.now, g.nextChangeset(signature.Absent, "b"))
	for some := range slices.Chunk(append(many, "a"), applyBatch) {
		g.Step(g.now, g.nextChangeset(signature.Absent, some...))
	}
	next := g.Step(g.now, perfect(running, g.now, &g.ino)[0]).Apply
	if len(g.applier.active) >= len(many) || !g.applier.active["a"] {
		t.Errorf("the next batch has %d tasks; a is among them: %v", len(next), g.applier.active["a"])
	}
}

// No fetch ever ends here.
func TestStreamOfChangesetsIsShelved_I12(t *testing.T) {
	g := newRig(t)
	g.cfg.Window = 800
	for some := range slices.Chunk(numbered("%d-%d", 6000), g.cfg.Window/4) {
		g.Step(g.now, g.nextChangeset(signature.File, some...))
	}
	if n := len(g.pending.all); n > 5*g.cfg.Window || g.State().Pending != 6000 {
		t.Errorf("%d of %d pending paths are in memory", n, g.State().Pending)
	}
}

func TestBacklogWaitsForAnAck_I12(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"the ack":      func(g *rig) { g.play(Acked{ID: benchPeer.Node, OK: true}) },
		"time":         func(g *rig) { g.wait(ackWait + 1) },
		"no peer":      func(g *rig) { g.play(PeerDown{ID: benchPeer.Node}) },
		"another peer": func(g *rig) { g.play(PeerUp{ID: signature.NodeID{99}}) },
		"a standstill": func(g *rig) { g.play(Quiesce{On: true}) },
		"many deletions": func(g *rig) {
			for _, p := range numbered("gone%d-%d", longBacklog+1) {
				g.inspector.noteVanished(g.now, 0, signature.Record{Path: p}, new(Effects))
			}
			g.play(Tick{})
		},
	} {
		g := newRig(t)
		g.fail = func(ev Event) {
			done, _ := ev.(Inspected)
			for i, s := range done.Results {
				g.ino++
				done.Results[i].Found = signature.Inspection{Path: s.Task.Path, Sig: file(string(s.Task.Path), 0o644),
					Stat: signature.Stat{Ino: g.ino, Dev: 1, CTime: 1, Inspected: g.now.UnixNano(), Links: 1}}
			}
		}
		g.play(Hinted{Paths: numbered("%d-%d", 2*maxInspecting)})
		held := g.Seq()
		if end(g); held != inspectBatch+maxInspecting || g.Seq() != 2*maxInspecting {
			t.Errorf("%s: %d versions before, %d after", name, held, g.Seq())
		}
	}
}
