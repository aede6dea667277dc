package tree

import (
	"context"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// lazyWrite returns how long updates that need not be durable, such as refreshed stats, may stay uncommitted. Many of
// them, as after tombstones were pruned, would delay the next change that has to commit them.
func (t *Tree) lazyWrite() time.Duration {
	if t.index.Uncommitted() >= 2000 {
		return 300 * time.Millisecond
	}
	return 5 * time.Second
}

// save commits if must is set or lazy writes have waited long enough. While the index cannot be
// written it retries, and the tree shows as stopped.
func (t *Tree) save(ctx context.Context, now time.Time, must bool) error {
	if !must {
		switch {
		case !t.index.Waiting():
			t.lazySince = time.Time{}
		case t.lazySince.IsZero():
			t.lazySince = now
		}
		if t.lazySince.IsZero() || now.Sub(t.lazySince) < t.lazyWrite() {
			return t.index.Err()
		}
	}
	t.lazySince = time.Time{}
	for wait := 100 * time.Millisecond; ; wait = min(2*wait, 5*time.Second) {
		err := t.commit()
		if err == nil {
			if t.setWriteProblem(nil) {
				t.Log.Info("index can be written again")
			}
			t.noteWaste()
			return t.index.Err()
		}
		if t.index.Err() != nil {
			return t.index.Err()
		}
		why := "index cannot be written: " + err.Error()
		if t.setWriteProblem(&why) {
			t.Log.Error("stopped: index cannot be written; make room or mend the disk, it goes on by itself", "err", err)
		}
		if !t.serveCalls(ctx, wait) {
			return err
		}
	}
}

// setWriteProblem notes why the loop cannot go on, or with nil that it does. It reports whether a stall has
// begun or ended, and then tells the peers for their status.
func (t *Tree) setWriteProblem(why *string) (news bool) {
	if news = (t.writeProblem.Swap(why) == nil) != (why == nil); news {
		t.node.IntroduceAll()
	}
	return news
}

// WhyStalled says why the loop waits for a disk, or "".
func (t *Tree) WhyStalled() string {
	if why := t.writeProblem.Load(); why != nil {
		return *why
	}
	return ""
}

// serveCalls waits while the loop cannot go on, so that status can report the problem. It returns false when ctx ends.
func (t *Tree) serveCalls(ctx context.Context, wait time.Duration) bool {
	deadline := time.NewTimer(wait)
	defer deadline.Stop()
	for {
		select {
		case <-deadline.C:
			return true
		case f := <-t.calls:
			f()
		case <-ctx.Done():
			return false
		}
	}
}

// ranStep is the precision with which the tree's run time is stored.
const ranStep = 10 * time.Second

// commit makes the point records durable, then the index with the core's state in one transaction, and
// then updates the continuity proof.
func (t *Tree) commit() error {
	if err := t.Units.Points.Save(); err != nil {
		return err
	}
	var meta index.Meta
	meta.Actor, meta.Reserved, meta.Known = t.actor, t.core.Seq(), t.core.Known()
	meta.Pruned, meta.Peers, meta.Join = t.core.Pruned(), t.core.Members(), t.core.Joining()
	meta.TreeID, _ = t.Root.Marker()
	meta.Brake = t.brakeMeta(t.core.Brake())
	meta.Units, meta.Extra = t.core.Units(), signature.EncodeRename(t.core.OpenRename())
	meta.Ran = t.Kept.RunTime().Truncate(ranStep)
	meta.Watermark, meta.Mismatch, meta.Unscanned = t.Root.Watermark(), t.core.Mismatch(), t.core.Unscanned()
	before := t.index.Generation()
	if err := t.index.Commit(meta); err != nil || t.proof == nil || t.index.Generation() == before {
		return err
	}
	if err := t.proof.Update(t.actor, t.index.Generation()); err != nil {
		t.Log.Warn("the next start begins a new incarnation", "err", err)
	}
	return nil
}
