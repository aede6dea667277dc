package replica

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// The rename of a folder makes two versions for each path in it. If the folder is at rest, a signature.Rename stands
// for all of them, and the peers rename their folder in one step before any of them is written:
//
//  1. The author finds the folder under its new name, and a scan shows that nothing in it has changed (rename_find.go).
//  2. It opens the rename, which is then durable, and tells the peers that know all that it knows.
//  3. A peer that has the same versions there, all applied, opens it too and renames its folder (rename_follow.go).
//  4. In its very next step, each works out the versions and writes them.
//
// They are ordinary versions. A peer that is not told, or refuses, gets them in a changeset and moves file after file.
// So does everyone if the author gives up before 2.

// The renamer carries out the renames of whole folders.
type renamer struct {
	*Core
	open  *signature.Rename // durable, and not in the records yet
	asker signature.NodeID  // who waits for our answer to it

	found   *candidate              // one at a time
	givenUp map[signature.Path]bool // old names that are no candidates any more
	held    map[signature.Path]bool // new folders whose scan waits for their inspection
	waiting *RenameIn               // a peer's, until the running batches have ended
}

func newRenamer(c *Core, s Start) *renamer {
	return &renamer{Core: c, open: s.Rename, givenUp: map[signature.Path]bool{}, held: map[signature.Path]bool{}}
}

// OpenRename returns the rename that the next step completes, or nil. It must be saved for Start.Rename. The owner commits
// and carries out the effects. Then, or after a start, it carries out RenameTask and steps with RenameDone.
func (c *Core) OpenRename() *signature.Rename { return c.renames.open }

// plan is the last machine in a step, since nothing may change after a rename is opened.
func (rn *renamer) plan(now time.Time, fx *Effects, wake *wakeup) {
	if rn.follow(now, fx, wake); rn.open == nil {
		rn.announce(now, fx, wake)
	}
}

// complete writes the versions of the open rename. It is the first thing in a step.
func (rn *renamer) complete(now time.Time, ev Event, fx *Effects) {
	if rn.open == nil {
		return
	}
	m, asker := *rn.open, rn.asker
	rn.open, rn.asker, fx.Save = nil, signature.NodeID{}, true
	rn.echo.nextGen()
	for _, p := range []signature.Path{m.From, m.To} {
		rn.echo.touch(p)
		if parent, ok := p.Parent(); ok {
			rn.echo.touch(parent)
		}
	}
	done, _ := ev.(RenameDone)
	var paths []signature.Path
	if done.Renamed || rn.isOwn(m) {
		paths = rn.oldNames(m, func(signature.Record) bool { return true })
	}
	if rn.answer(asker, paths != nil, fx); paths == nil {
		if m.First.Actor == rn.cfg.Self { // peers may have versions under these dots, so this actor must end
			fx.Notices = append(fx.Notices, Notice{Kind: NoticeAlarm, Path: m.From, Own: true, Text: "its rename was begun, and no longer fits the index"})
		}
		return
	}
	rn.known[m.First.Actor], rn.headsDue = m.Last().Seq, true
	if rn.write(m, paths); rn.isOwn(m) {
		rn.afterOwn(now, m, paths)
	} else {
		rn.afterFollowing(m, asker, done, fx)
	}
	rn.inspector.scan(m.To) // changes that no event has told of yet have moved along
}

func (rn *renamer) isOwn(m signature.Rename) bool { return m.First.Actor.Node == rn.cfg.Self.Node }

// oldNames returns the paths of a rename in order, or nil unless their versions are the author's and all records pass.
func (rn *renamer) oldNames(m signature.Rename, pass func(signature.Record) bool) (paths []signature.Path) {
	if rn.known[m.First.Actor] != m.First.Seq-1 {
		return nil
	}
	var sum signature.Sum
	for r := range rn.recordsFrom(m.From) {
		if !pass(r) || r.OnDisk.Exists() && (!hasOneApplied(r) || len(paths) == m.Paths) {
			return nil
		}
		if r.OnDisk.Exists() {
			paths, sum = append(paths, r.Path), sum.Add(rn.sumOf(r))
		}
	}
	if len(paths) != m.Paths || sum != m.Sum || paths[0] != m.From {
		return nil
	}
	return paths
}

func hasOneApplied(r signature.Record) bool {
	return len(r.Versions) == 1 && r.Applied.Form == signature.Plain && r.Applied.Version.Dot == r.Versions[0].Dot
}

func (rn *renamer) sumOf(r signature.Record) signature.Sum {
	return signature.SumOfRenamed(r.Versions[0].Dot, rn.isLinked(r.Versions[0]))
}

func (rn *renamer) isLinked(v signature.Version) bool { return rn.links.groups[groupName(v)].len() > 0 }

// write gives each name its version. Folders come before their children and go after them, so that none is ever implied.
func (rn *renamer) write(m signature.Rename, paths []signature.Path) {
	for i, p := range paths {
		old := rn.get(p)
		was := old.Versions[0]
		v := signature.Version{Dot: m.Dot(i), Sig: was.Sig.Bare()}
		if rn.isLinked(was) {
			v.Sig.Group = groupName(was)
		}
		if v.Stamp = stampOf(signature.Record{}, v.Sig, m.Stamp); m.Floor != 0 {
			v.Stamp = max(v.Stamp, m.Floor)
		}
		rn.writeVersion(rn.get(m.NewName(p)), v, old)
	}
	absent := signature.Signature{Type: signature.Absent}
	for i, p := range slices.Backward(paths) {
		r := rn.get(p)
		v := signature.Version{Dot: m.Dot(m.Paths + i), Sig: absent, Stamp: stampOf(r, absent, m.Stamp)}
		keepFormerFolder(&v.Sig, r.Versions)
		rn.writeVersion(r, v, signature.Record{OnDisk: absent})
	}
}

// writeVersion gives a record one version, which is applied with the object of from.
func (rn *renamer) writeVersion(r signature.Record, v signature.Version, from signature.Record) {
	r.Versions, r.Applied, r.OnDisk, r.Stat = []signature.Version{v}, signature.Applied{Version: v, Form: signature.Plain}, from.OnDisk, from.Stat
	rn.put(r)
}

// mayRename reports whether the tree as a whole is in a state for a rename.
func (rn *renamer) mayRename() bool {
	in := rn.inspector
	return !in.firstScan.running && in.mismatch.Mismatch == (signature.Mismatch{}) && len(rn.recorder.join)+len(rn.echo.journal) == 0
}

// mayMove reports whether a record of an old name has nothing that needs a decision of its own.
func (rn *renamer) mayMove(m signature.Rename, r signature.Record) bool {
	if !r.OnDisk.Exists() {
		return rn.isVacant(r)
	}
	to, folder := m.NewName(r.Path), r.OnDisk.Type == signature.Folder
	_, fromUnit := rn.cfg.Unit(r.Path)
	_, toUnit := rn.cfg.Unit(to)
	return hasOneApplied(r) && (folder || rn.live[r.Path] == 0) && !fromUnit && !toUnit && len(to) <= signature.MaxPath &&
		!wasIgnored(r) && !rn.ignored(r) && !rn.cfg.Ignored(to, folder)
}

// isVacant reports whether a path has nothing, and is to get nothing.
func (rn *renamer) isVacant(r signature.Record) bool {
	return !r.OnDisk.Exists() && !isLive(r) && rn.live[r.Path] == 0 && (r.Empty() || hasOneApplied(r))
}

// hasNewParent reports whether the folder is there that is to take the new name.
func (rn *renamer) hasNewParent(m signature.Rename) bool {
	parent, ok := m.To.Parent()
	return !ok || rn.isRecordedFolder(parent) && !rn.inspector.isVanishedFolder(parent)
}

// anyBusy reports whether work is under way or due for a path that matches.
func (rn *renamer) anyBusy(match func(signature.Path) bool) bool {
	in := rn.inspector
	for _, paths := range []iter.Seq[signature.Path]{
		maps.Keys(in.running), maps.Keys(in.dirty.at), maps.Keys(in.vanished), maps.Keys(in.changing),
		rn.recorder.postponed.paths, maps.Keys(rn.pending.retry), maps.Keys(rn.applier.active), maps.Keys(rn.applier.inSwap),
	} {
		for p := range paths {
			if match(p) {
				return true
			}
		}
	}
	return false
}

func isBeneath(m signature.Rename, p signature.Path) bool { return p.In(m.From) || p.In(m.To) }
