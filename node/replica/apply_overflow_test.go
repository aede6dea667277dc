package replica

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

// A tree has 2 000 folders with a file in each, and all change in one changeset. Planning goes through each path
// a few times, and not once for each of the 60 or more batches.
func TestMassChangesArePlannedInLinearTime_I12(t *testing.T) {
	const n, window = 2000, 16
	folder, absent := signature.Signature{Type: signature.Folder, Mode: 0o755}, signature.Signature{Type: signature.Absent}
	type changes = map[string]signature.Signature
	for name, of := range map[string]struct {
		change func(dir string) changes
		moves  int
	}{
		"deleted": {func(dir string) changes { return changes{dir: absent, dir + "/f": absent} }, 0},
		"chmod":   {func(dir string) changes { return changes{dir + "/f": file(dir, 0o600)} }, 0},
		"renamed": {func(dir string) changes {
			return changes{dir: absent, dir + "/f": absent, "z" + dir: folder, "z" + dir + "/f": file(dir, 0o644)}
		}, n},
		"folders become fifos": {func(dir string) changes { return changes{dir: {Type: signature.Fifo}, dir + "/f": absent} }, 0},
	} {
		g := newRig(t)
		g.cfg.Window = window
		send := func(change func(dir string) changes) int {
			all := changes{}
			for i := range n {
				maps.Copy(all, change(fmt.Sprintf("d%04d", i)))
			}
			seq := g.known[benchPeer]
			var cs signature.Changeset
			for _, p := range slices.Sorted(maps.Keys(all)) {
				seq++
				cs.Add(signature.PathVersions{Path: signature.Path(p), Versions: []signature.Version{{Dot: signature.Dot{Actor: benchPeer, Seq: seq}, Sig: all[p]}}})
			}
			cs.Known = signature.VersionVector{benchPeer: seq}
			g.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
			for g.wake.Equal(g.now) {
				g.play(Tick{})
			}
			return len(all)
		}
		send(func(dir string) changes { return changes{dir: folder, dir + "/f": file(dir, 0o644)} })
		considered, moves, fetched := 0, 0, g.fetched
		g.fail = func(ev Event) {
			considered += len(g.pending.ready)
			applied, _ := ev.(Applied)
			for _, res := range applied.Results {
				if res.Task.Source == FromMove {
					moves++
				}
			}
		}
		paths := send(of.change)
		if left := g.State().Pending + g.applier.overflow.len(); considered > 4*paths || left > 0 || moves != of.moves || g.fetched > fetched {
			t.Errorf("%s: %d looks at %d paths; %d are left, %d were moved and %d fetched", name, considered, paths, left, moves, g.fetched-fetched)
		}
	}
}

// The next paths of the overflow are blocked. Those behind them are still applied, and the old name of a file
// waits for its new one among them.
func TestOverflowPassesBlockedPaths(t *testing.T) {
	const n = 20 * testWindow
	c, ino := connectedCore(testWindow), uint64(0)
	c.cfg.Unit = firstName
	folder := signature.Signature{Type: signature.Folder}
	runOut(c, c.Step(epoch, changesetOf(2, map[signature.Path]signature.Version{"y": othersVersion(1, folder), "y/f": othersVersion(2, file("f", 0o644))})), func(Event) {})
	is := map[signature.Path]signature.Version{"a": othersVersion(3, folder), "y/f": othersVersion(4, signature.Signature{Type: signature.Absent}),
		"z": othersVersion(5, folder), "z/f": othersVersion(6, file("f", 0o644))}
	for i := range uint64(n) {
		is[signature.Path(fmt.Sprint("a/", i))] = othersVersion(7+i, folder)
	}
	first := c.Step(epoch, changesetOf(6+n, is))
	fetches := c.Counters().Fetches
	if c.applier.overflow.len() == 0 || !c.Progress("z", c.Known()).Queued {
		t.Fatalf("%d paths overflow; z: %+v", c.applier.overflow.len(), c.Progress("z", c.Known()))
	}
	runOut(c, c.Step(epoch, BlockUnits{Reasons: map[string]string{"a": "runs here"}}), func(Event) {})
	runOut(c, c.Step(epoch, perfect(first, epoch, &ino)[0]), func(Event) {})
	if !c.get("z/f").OnDisk.Exists() || c.get("y/f").OnDisk.Exists() || c.Counters().Fetches > fetches {
		t.Errorf("%d more fetches, %+v", c.Counters().Fetches-fetches, c.State())
	}
}
