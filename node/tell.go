package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Names of the programs in a tree's folder of hooks that are told of what has happened.
// Nothing waits for them, but for before-apply.
const (
	tellConflict = "on-conflict"  // a path was changed on several nodes at once
	tellHeld     = "on-held"      // a unit is held: split brain, or an operator's word
	tellResolved = "on-resolved"  // a conflict was decided here; a unit is no longer held
	tellNewNode  = "on-new-node"  // a node was let in for the first time
	tellPeerLost = "on-peer-lost" // a peer has not been connected for lostAfter
	tellIsolated = "on-isolated"  // and it was the last
	tellBefore   = "before-apply" // what others changed is about to come into a unit
	tellAfter    = "after-apply"  // nothing came any more for applyRest
)

// Bounds of telling. A hook that is told of more than it keeps up with misses the rest,
// and is told how much.
const (
	tellQueue = 64              // occasions that wait
	tellEvery = time.Second     // between two runs of one hook
	tellBurst = 10              // which so many may follow at once
	lostAfter = 5 * time.Second // so that a connection made anew at once is none lost
	applyRest = 5 * time.Second
)

// An occasion is what a hook is told of. What does not apply is empty.
type occasion struct {
	hook string
	unit unit.Name
	path signature.Path
	peer string
	what string
}

// occasionFacts is its JSON document.
type occasionFacts struct {
	Schema string    `json:"schema"`
	Hook   string    `json:"hook"`
	Node   string    `json:"node"`
	Tree   string    `json:"tree"`
	Root   string    `json:"root"`
	When   time.Time `json:"when"`
	Unit   string    `json:"unit,omitempty"`
	Path   string    `json:"path,omitempty"`
	Peer   string    `json:"peer,omitempty"`
	What   string    `json:"what"`
	Missed int       `json:"missed"`
	// Majority: this side has one of the voters. Nil: there are none.
	Majority *bool `json:"majority,omitempty"`
}

// tellings are what hooks wait to be told of: paths, of which there may be very many, in
// a queue of their own.
type tellings struct {
	paths  chan waiting
	others chan waiting
	mu     sync.Mutex
	missed map[string]int // by hook
}

type waiting struct {
	occasion
	when time.Time
}

// tell has a hook of the tree run, if there is one. It never waits: what finds the queue
// full is counted, and the hook hears of the number when it is run next.
func (t *tree) tell(o occasion) {
	if !t.hooked(o.hook) {
		return
	}
	queue := t.tellings.others
	if o.path != "" {
		queue = t.tellings.paths
	}
	select {
	case queue <- waiting{o, clock.Now()}:
		return
	default:
	}
	t.tellings.mu.Lock()
	defer t.tellings.mu.Unlock()
	if t.tellings.missed == nil {
		t.tellings.missed = map[string]int{}
	}
	if t.tellings.missed[o.hook]++; t.tellings.missed[o.hook] == 1 {
		t.log.Warn("hook does not keep up: it is told how much it has missed", "hook", o.hook)
	}
}

// tellAll runs the hooks that are told of something, one after the other.
func (t *tree) tellAll(ctx context.Context, queue <-chan waiting) error {
	limits := map[string]*rate.Limiter{}
	for {
		var w waiting
		select {
		case <-ctx.Done():
			return nil
		case w = <-queue:
		}
		if limits[w.hook] == nil {
			limits[w.hook] = rate.NewLimiter(rate.Every(tellEvery), tellBurst)
		}
		if limits[w.hook].Wait(ctx) != nil {
			return nil // the end
		}
		t.tellings.mu.Lock()
		missed := t.tellings.missed[w.hook]
		delete(t.tellings.missed, w.hook)
		t.tellings.mu.Unlock()
		if err := t.runOccasion(ctx, w, missed); err != nil && ctx.Err() == nil {
			t.log.Warn("hook failed; nothing waits for it", "hook", w.hook, "err", err)
		}
	}
}

// runOccasion runs a hook and waits for it. Any exit status but 0 is a failure.
func (t *tree) runOccasion(ctx context.Context, w waiting, missed int) error {
	c := t.cfg.Load()
	f := occasionFacts{
		Schema: "clsync/event/1", Hook: w.hook, Node: t.node.name, Tree: t.name, Root: c.Path, When: w.when.UTC(),
		Unit: control.Escape(string(w.unit)), Peer: control.Escape(w.peer), What: control.Escape(w.what), Missed: missed,
		Majority: t.node.leases.hasMajority(),
	}
	majority := ""
	if f.Majority != nil {
		majority = map[bool]string{true: "yes", false: "no"}[*f.Majority]
	}
	path := ""
	if w.path != "" || w.unit != "" {
		path = filepath.Join(c.Path, string(cmp.Or(w.path, w.unit.Folder())))
		f.Path = control.Escape(path)
	}
	facts, err := json.Marshal(f)
	if err != nil {
		return err
	}
	a, err := hook.Run(ctx, hook.Call{
		Program: filepath.Join(c.Hooks, w.hook), Facts: facts, Timeout: time.Duration(c.HookTimeout),
		Env: map[string]string{
			"CLSYNC_HOOK": w.hook, "CLSYNC_NODE": f.Node, "CLSYNC_TREE": f.Tree, "CLSYNC_ROOT": f.Root, "CLSYNC_UNIT": string(w.unit),
			"CLSYNC_PATH": path, "CLSYNC_PEER": w.peer, "CLSYNC_WHAT": f.What, "CLSYNC_MISSED": strconv.Itoa(missed),
			"CLSYNC_MAJORITY": majority,
		},
	})
	t.log.Debug("hook", "hook", w.hook, "unit", w.unit.Quote(), "code", a.Code, "took", a.Took, "err", err)
	if err == nil && a.Code != 0 {
		err = fmt.Errorf("exit status %d", a.Code)
	}
	if said := strings.TrimSpace(string(a.Stderr)); err != nil && said != "" {
		err = fmt.Errorf("%w: %s", err, said)
	}
	return err
}

// missing notes when the session with a peer ended.
func (t *tree) missing(id signature.NodeID, now time.Time) {
	t.gone[id], t.disconnected[id] = now, now
}

// tellLost tells of peers that have been gone for long enough. It is run by the tree's
// goroutine.
func (t *tree) tellLost(now time.Time) {
	lost := 0
	for id, since := range t.gone {
		switch {
		case t.sessions[id] != nil:
			delete(t.gone, id)
		case now.Sub(since) >= lostAfter:
			delete(t.gone, id)
			lost++
			t.tell(occasion{hook: tellPeerLost, peer: t.node.peerName(id), what: "not connected any more"})
		}
	}
	if lost > 0 && len(t.sessions) == 0 && len(t.gone) == 0 {
		t.tell(occasion{hook: tellIsolated, what: "no peer is connected any more"})
	}
}

// lostDue is how long until a peer that has gone counts as lost.
func (t *tree) lostDue(now time.Time) time.Duration {
	d := time.Duration(1<<63 - 1)
	for _, since := range t.gone {
		d = min(d, lostAfter-now.Sub(since))
	}
	return d
}

// bursts are the units into which something is being applied, and since when nothing came.
type bursts struct {
	mu     sync.Mutex
	last   map[unit.Name]time.Time
	news   chan struct{}        // holds a token while there may be a new one
	failed map[unit.Name]string // what before-apply failed with last, as it was logged
}

// begins tells whether what is to be applied into a unit is the first after a rest.
func (b *bursts) begins(u unit.Name) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.last[u]
	return !ok
}

// goesOn notes that something is applied into a unit.
func (b *bursts) goesOn(u unit.Name, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.last == nil {
		b.last = map[unit.Name]time.Time{}
	}
	b.last[u] = now
	wake(b.news)
}

// fails notes how before-apply ended for a unit, and tells whether that is a failure
// that was not the last one.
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

// why says why before-apply keeps a unit closed, if it does.
func (b *bursts) why(u unit.Name) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.failed[u]
}

// over removes and returns the units into which nothing came any more, and how long it is
// until that may be so of another; 0: there is none.
func (b *bursts) over(now time.Time) (ended []unit.Name, next time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range slices.Sorted(maps.Keys(b.last)) {
		rests := applyRest - now.Sub(b.last[u])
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

// beforeApply runs before-apply, if what is to be applied into a unit is the first after a
// rest. Nothing is applied as long as it fails: a snapshot that was not made is wanted most
// when something goes wrong.
func (t *tree) beforeApply(ctx context.Context, u unit.Name) error {
	before, after := t.hooked(tellBefore), t.hooked(tellAfter)
	if !before && !after {
		return nil
	}
	if before && t.bursts.begins(u) {
		o := occasion{hook: tellBefore, unit: u, what: "what others have changed is about to be applied"}
		if err := t.runOccasion(ctx, waiting{o, clock.Now()}, 0); err != nil {
			err = fmt.Errorf("hook %s: %w", tellBefore, err)
			if t.bursts.fails(u, err.Error()) {
				t.log.Warn("nothing is applied into the unit until its hook succeeds; it is tried again and again", "unit", u.Quote(), "err", err)
			}
			return err
		}
		t.bursts.fails(u, "")
	}
	t.bursts.goesOn(u, clock.Now())
	return nil
}

// tellApplied tells of units into which nothing was applied any more for a while.
func (t *tree) tellApplied(ctx context.Context) error {
	for {
		ended, next := t.bursts.over(clock.Now())
		for _, u := range ended {
			t.tell(occasion{hook: tellAfter, unit: u, what: "what others have changed was applied"})
		}
		var due <-chan time.Time
		if next > 0 {
			due = time.After(next)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.bursts.news:
		case <-due:
		}
	}
}
