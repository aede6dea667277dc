package sim

import (
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// A dated path is one that users have changed.
type dated struct {
	at   int64 // when, by the clock of the node
	told bool  // an event has told of it
}

// An inspectedState is what users had done at a path when it was inspected. They go on before the
// result reaches the core.
type inspectedState struct {
	at    int64 // as dated.at, of the path or a folder above
	saved bool  // somebody was saving the file, and its unit was not frozen
}

// date notes that a user changes p, or a name in it. If the clock was set back, the later time
// counts: a removal in the same tick as an apply shows in no ctime, and is dated by the change
// before it.
func (s *sim) date(n *simNode, p signature.Path) {
	n.changed[p] = dated{at: max(n.changed[p].at, n.time().UnixNano())}
}

// heardOf notes of which paths an event has told.
func (n *simNode) heardOf(ev replica.Event) {
	hint, ok := ev.(replica.Hinted)
	if !ok || !hint.Now {
		return
	}
	for _, p := range hint.Paths {
		if c, ok := n.changed[p]; ok {
			c.told = true
			n.changed[p] = c
		}
	}
}

// dates says when an inspected path was changed.
func (n *simNode) dates(l signature.Inspection) replica.Span {
	switch l.Sig.Type {
	case signature.Absent:
		return n.ownCTimes.Removed(l.Path, n.disk.ctime)
	case signature.Folder:
		return n.ownCTimes.Changed(l.Path, l.Stat.CTime)
	}
	return replica.Span{From: l.Stat.CTime, Until: l.Stat.CTime}
}

// relink notes whose ctimes a batch changes: adding or removing a link changes that of the other
// names. A metadata change is dated by the current ctime; only for folders are our own applies left
// aside.
func (n *simNode) relink(tasks []replica.ApplyTask) (end func()) {
	moved := map[*inode]bool{}
	note := func() {
		for _, t := range tasks {
			moved[n.disk.names[t.Path]], moved[n.disk.names[t.Name]] = true, true
		}
	}
	note()
	return func() {
		note()
		for p, at := range n.disk.names {
			if c, ok := n.changed[p]; ok && moved[at] && at.kind != signature.Folder {
				c.at = max(c.at, at.ctime)
				n.changed[p] = c
			}
		}
	}
}

// latest says when users last changed p, or a name in a folder above.
func (n *simNode) latest(p signature.Path) int64 {
	at := n.changed[p].at
	for up, below := p.Parent(); ; up, below = up.Parent() {
		if at = max(at, n.changed[up].at); !below {
			return at
		}
	}
}

// toldOf tells whether an event has told of a change at p, or that a folder above has gone,
// and p with it.
func (n *simNode) toldOf(p signature.Path) bool {
	told := n.changed[p].told
	for up, below := p.Parent(); below && !told; up, below = up.Parent() {
		told = !n.disk.folder(up) && n.changed[up].told
	}
	return told
}

// judgeDate: a change without an event is not dated later than users changed the path, or a name in
// a folder above. A change from before a crash may be dated up to the crash, since our own applies
// in its folder are forgotten.
func (n *simNode) judgeDate(p signature.Path, v signature.Version, was signature.Record) {
	if _, ok := n.changed[p]; !ok || n.toldOf(p) || n.vague || n.lost || n.s.unitAt(p) != nil || was.Applied.Form == signature.Nothing || v.Stamp <= was.Applied.Version.Stamp+1000 {
		return
	}
	// The clock may have been set back between the inspected change and a later one.
	latest := max(n.latest(p), n.died, n.inspected[p].at)
	for up, below := p.Parent(); below; up, below = up.Parent() {
		latest = max(latest, n.inspected[up].at)
	}
	if v.Stamp > latest && !n.s.said(func(w signature.Version) bool { return v.Stamp == w.Stamp+1000 }) {
		n.s.fail("late: node %d dated %s of %s %d ns after anybody has changed it", n.id, showVersion(v), p, v.Stamp-latest)
	}
}
