package notify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature/clock"
)

// bursts tracks each unit's burst: a series of applies without a pause of applyQuiet.
type bursts struct {
	mu     sync.Mutex
	last   map[unit.Name]time.Time
	news   chan struct{}        // holds a token while there may be a new one
	failed map[unit.Name]string // what before-apply failed with last, as it was logged
}

// begins reports whether an apply into a unit would begin a burst.
func (b *bursts) begins(u unit.Name) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.last[u]
	return !ok
}

// extend notes that something is applied into a unit.
func (b *bursts) extend(u unit.Name, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.last == nil {
		b.last = map[unit.Name]time.Time{}
	}
	b.last[u] = now
	shell.Wake(b.news)
}

// fails notes the result of before-apply ("" for success), and reports whether it is a new failure.
func (b *bursts) fails(u unit.Name, why string) (news bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if why == "" {
		delete(b.failed, u)
		return false
	}
	if b.failed == nil {
		b.failed = map[unit.Name]string{}
	}
	news = b.failed[u] != why
	b.failed[u] = why
	return news
}

// WhyBlocked returns the failure of before-apply that blocks a unit, if any.
func (nt *Notifier) WhyBlocked(u unit.Name) string {
	b := &nt.bursts
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.failed[u]
}

// over removes and returns the bursts that have ended, and the time until the next may end (0: none is left).
func (b *bursts) over(now time.Time) (ended []unit.Name, next time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range slices.Sorted(maps.Keys(b.last)) {
		rests := applyQuiet - now.Sub(b.last[u])
		switch {
		case rests <= 0:
			ended = append(ended, u)
			delete(b.last, u)
		case next == 0 || rests < next:
			next = rests
		}
	}
	return ended, next
}

// BeforeApply runs the hook before-apply at the start of a burst. Nothing is applied while it fails:
// the hook may take a backup, which is needed most when things go wrong.
func (nt *Notifier) BeforeApply(ctx context.Context, u unit.Name) error {
	before, after := nt.tree.HasHook(beforeApply), nt.tree.HasHook(afterApply)
	if !before && !after {
		return nil
	}
	if before && nt.bursts.begins(u) {
		ev := Event{Hook: beforeApply, Unit: u, What: "what others have changed is about to be applied"}
		if err := nt.runHook(ctx, queued{ev, clock.Now()}, 0); err != nil {
			err = fmt.Errorf("hook %s: %w", beforeApply, err)
			if nt.bursts.fails(u, err.Error()) {
				nt.tree.Log.Warn("nothing is applied into the unit until its hook succeeds; it is tried again and again", "unit", u.Quote(), "err", err)
			}
			return err
		}
		nt.bursts.fails(u, "")
	}
	nt.bursts.extend(u, clock.Now())
	return nil
}

// runAfterApply queues after-apply at the end of each burst.
func (nt *Notifier) runAfterApply(ctx context.Context) error {
	for {
		ended, next := nt.bursts.over(clock.Now())
		for _, u := range ended {
			nt.Notify(Event{Hook: afterApply, Unit: u, What: "what others have changed was applied"})
		}
		var due <-chan time.Time
		if next > 0 {
			due = time.After(next)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-nt.bursts.news:
		case <-due:
		}
	}
}
