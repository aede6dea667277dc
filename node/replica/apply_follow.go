package replica

import "github.com/clsync/clsync/signature"

// Planning a large batch and recording its results take as long as applying it. So a second batch may
// follow the running one. It is planned like a later part of that batch, and the owner begins it as soon as
// the first has ended. The disk and the core then work side by side.

// maxFollowers is how many batches follow each other before the disk may come to rest. Swaps and
// paths that are not independent wait for that. So does the end of a point, during which none follows.
const maxFollowers = 8

// A second batch needs more ready paths than the window divided by followShare, which is about 500. Tests
// with a small window thus have small batches follow each other.
const followShare = 24

// A pipeline tracks the running batch and the one that follows it.
type pipeline struct {
	lead      []ApplyTask             // the latest batch, if another may follow it
	follower  map[signature.Path]bool // the part of active that the second batch needs; nil: there is none
	followers int                     // since the disk was last at rest
}

// mayFollow reports whether a second batch may be planned now, and enough paths are ready for it to pay.
func (ap *applier) mayFollow() bool {
	return ap.lead != nil && ap.follower == nil && ap.followers < maxFollowers && len(ap.pending.ready)-len(ap.lead) > ap.cfg.Window/followShare &&
		!ap.points.applying()
}

// independent reports whether a task changes no name but its own and that of its source. What is done to a hard
// link, or to a file in place, may reach others, and the echoFilter can track that for one batch only.
func (ap *applier) independent(t *ApplyTask) bool {
	if !t.Target.Linkable() && !t.Expect.Linkable() {
		return true
	}
	inPlace := t.Source == NoContent && t.Target.SameContent(t.Expect)
	linked := t.Source == FromLink || t.Expect.Linkable() && t.Stat.Links > 1 || ap.links.groups[groupName(t.Version)].len() > 0
	return !inPlace && !linked
}

// enqueue notes a new batch. It returns false if that must wait until the running one has ended.
func (ap *applier) enqueue(tasks []ApplyTask) bool {
	follows := len(ap.active) > 0
	ap.lead = tasks
	for i := range tasks {
		if !ap.independent(&tasks[i]) {
			ap.lead = nil
			break
		}
	}
	if follows && ap.lead != nil {
		ap.follower = make(map[signature.Path]bool, len(tasks))
		ap.followers++
	}
	return !follows || ap.lead != nil
}

// reserve keeps p from being inspected or served until the batches under way have finished.
func (ap *applier) reserve(p signature.Path) {
	ap.active[p] = true
	if ap.follower != nil {
		ap.follower[p] = true
	}
}

// finish ends the running batch.
func (ap *applier) finish() {
	if ap.follower != nil {
		ap.active, ap.follower = ap.follower, nil
	} else {
		clear(ap.active)
		ap.pipeline = pipeline{}
	}
	ap.echo.nextGen()
}
