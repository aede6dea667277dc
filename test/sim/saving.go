package sim

import (
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// Most programs save a file by truncating it, and writing it anew through the same descriptor.

// A saving is a file between its truncation and its close.
type saving struct {
	at    *inode
	since int64
}

func (s *sim) truncate(n *simNode, p signature.Path) {
	at := n.disk.names[p]
	if at == nil || at.kind != signature.File || at.content == "" || n.writes(at) {
		return
	}
	n.saving = append(n.saving, saving{at, s.now.UnixNano()})
	s.write(n, p, "")
}

// maySave reports whether a file is being saved, and the oldest such program is not frozen with its unit.
func (n *simNode) maySave() bool {
	return len(n.saving) > 0 && !slices.ContainsFunc(n.tenants, func(t *tenant) bool {
		return t.lease.frozen && (len(n.tenants) == 1 || slices.ContainsFunc(n.disk.links(n.saving[0].at), t.unit.has))
	})
}

// save writes what the oldest of them was truncated for, whatever became of its name. Now and
// then that is nothing.
func (s *sim) save(n *simNode) {
	at := n.saving[0].at
	n.saving = n.saving[1:]
	links := n.disk.links(at)
	if len(links) == 0 {
		return
	}
	if s.contents%5 == 0 {
		s.say("n%d closes %s", n.id, links[0])
		s.hint(n, links[0])
		return
	}
	s.write(n, links[0], s.fresh())
}

// closeUnit ends the programs that save files in the unit: what they have not written is gone.
func (n *tenant) closeUnit() {
	n.saving = slices.DeleteFunc(n.saving, func(w saving) bool {
		return slices.ContainsFunc(n.disk.links(w.at), n.unit.has)
	})
}

// writes tells whether somebody saves a file.
func (n *simNode) writes(at *inode) bool {
	return slices.ContainsFunc(n.saving, func(w saving) bool { return w.at == at })
}

// judgeSaved: a file that had content and is being saved is not recorded as empty, unless it was
// empty and closed when it was inspected.
func (n *simNode) judgeSaved(p signature.Path, v signature.Version, was signature.Record) {
	if was.OnDisk.Size == 0 || !n.inspected[p].saved {
		return
	}
	for _, w := range n.saving {
		if at := n.disk.names[p]; at == w.at && v.Sig.Type == signature.File && v.Sig.Size == 0 && n.s.now.UnixNano()-w.since < int64(replica.TruncatedFor) && at.content == "" {
			n.s.fail("truncated: node %d made %s of %s, which is being saved", n.id, showVersion(v), p)
		}
	}
}

// emptied are the contents that a batch is to replace by empty files.
func (n *simNode) emptied(tasks []replica.ApplyTask) map[signature.Path]string {
	was := map[signature.Path]string{}
	for _, t := range tasks {
		at := n.disk.names[t.Path]
		if at != nil && at.kind == signature.File && at.content != "" && t.Target.Type == signature.File && t.Target.Size == 0 && t.Expect.Hash == hashOf(at.content) {
			was[t.Path] = at.content
		}
	}
	return was
}

// judgeEmptied: they are kept.
func (n *simNode) judgeEmptied(was map[signature.Path]string, results []replica.ApplyResult) {
	for _, r := range results {
		c, ok := was[r.Task.Path]
		if at := n.disk.names[r.Task.Path]; !ok || r.Outcome != replica.Done || at == nil || at.content != "" || n.store[c] {
			continue
		}
		n.s.fail("emptied: node %d has replaced %q of %s by an empty file, and not kept it", n.id, c, r.Task.Path)
	}
}
