// Package notify runs the hooks that tell an operator of events: conflicts, blocked units,
// disconnected peers, and bursts of applies.
package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A Notifier runs the event hooks of one tree.
type Notifier struct {
	tree        *shell.Tree
	hasMajority func() *bool // returns nil if there are no voters

	paths, applied, holds, peers *queue // so that very many events of one kind keep no alarm from the operator
	bursts                       bursts
	blockedUnits                 map[unit.Name]bool // as last notified; owned by the loop

	mu     sync.Mutex
	missed map[string]int // dropped events, by hook
}

// New returns the Notifier of a tree.
func New(t *shell.Tree, hasMajority func() *bool) *Notifier {
	pathsTurn, othersTurn := make(chan struct{}, 1), make(chan struct{}, 1)
	nt := &Notifier{
		tree: t, hasMajority: hasMajority,
		paths: newQueue(queueLen, pathsTurn), applied: newQueue(unitsLen, othersTurn), holds: newQueue(unitsLen, othersTurn), peers: newQueue(queueLen, othersTurn),
		bursts: bursts{news: make(chan struct{}, 1)}, blockedUnits: map[unit.Name]bool{},
	}
	nt.applied.merges = true
	return nt
}

// The event hooks. Only before-apply is waited for.
const (
	OnConflict  = "on-conflict"  // a path was changed on several nodes at once
	OnHeld      = "on-held"      // a unit is blocked by a split or an operator's hold
	OnResolved  = "on-resolved"  // a conflict was decided here, or a unit is no longer blocked
	OnNewNode   = "on-new-node"  // a node was let in for the first time
	OnPeerLost  = "on-peer-lost" // a peer has been disconnected for PeerLostAfter
	OnIsolated  = "on-isolated"  // and it was the last
	beforeApply = "before-apply" // a burst of applies into a unit begins
	afterApply  = "after-apply"  // the burst has ended
)

// Names lists them all.
var Names = []string{OnConflict, OnHeld, OnResolved, OnNewNode, OnPeerLost, OnIsolated, beforeApply, afterApply}

// Limits. A hook that does not keep up misses events, and is told how many.
const (
	queueLen      = 64              // events about paths or peers that wait
	unitsLen      = 4096            // events about units that wait: one upgrade may change them all, and one partition split them
	runEvery      = time.Second     // between two runs of one hook
	runBurst      = 10              // runs that may exceed that rate
	PeerLostAfter = 5 * time.Second // a quick reconnect is no event
	applyQuiet    = 5 * time.Second
)

// An Event is the reason to run a hook. Fields that do not apply are empty.
type Event struct {
	Hook string
	Unit unit.Name
	Path signature.Path
	Peer string
	What string
}

// eventFacts is the JSON document that a hook gets.
type eventFacts struct {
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
	// Majority says whether this side has a majority of the voters; nil: there are no voters.
	Majority *bool `json:"majority,omitempty"`
}

// Start starts the notifier's goroutines in g.
func (nt *Notifier) Start(ctx context.Context, g *errgroup.Group) {
	for _, q := range []*queue{nt.paths, nt.applied, nt.holds, nt.peers} {
		g.Go(func() error { return nt.runQueue(ctx, q) })
	}
	g.Go(func() error { return nt.runAfterApply(ctx) })
}

// Notify queues an event if the tree has that hook. It never waits: if the queue is full it drops the
// event, and the hook's next run gets the count.
func (nt *Notifier) Notify(ev Event) {
	if !nt.tree.HasHook(ev.Hook) || nt.queueOf(ev).add(queued{ev, clock.Now()}) {
		return
	}
	nt.mu.Lock()
	defer nt.mu.Unlock()
	if nt.missed == nil {
		nt.missed = map[string]int{}
	}
	if nt.missed[ev.Hook]++; nt.missed[ev.Hook] == 1 {
		nt.tree.Log.Warn("hook does not keep up: it is told how much it has missed", "hook", ev.Hook)
	}
}

func (nt *Notifier) queueOf(ev Event) *queue {
	switch {
	case ev.Path != "":
		return nt.paths
	case ev.Hook == afterApply:
		return nt.applied
	case ev.Hook == OnHeld || ev.Hook == OnResolved:
		return nt.holds
	}
	return nt.peers
}

// NotifyPath queues an event for a notice of the core about a path.
func (nt *Notifier) NotifyPath(hook string, n replica.Notice) {
	u, _ := nt.tree.Config().Units.Of(n.Path)
	nt.Notify(Event{Hook: hook, Unit: u, Path: n.Path, What: n.Text})
}

// NotifyBlocked queues an event when a unit becomes blocked or unblocked, but not when only the reason
// changes. It runs in the loop.
func (nt *Notifier) NotifyBlocked(u unit.Name, blocked bool, what string) {
	if nt.blockedUnits[u] == blocked {
		return
	}
	ev := Event{Hook: OnHeld, Unit: u, What: what}
	if blocked {
		nt.blockedUnits[u] = true
	} else {
		delete(nt.blockedUnits, u)
		ev.Hook = OnResolved
	}
	nt.Notify(ev)
}

// runQueue runs the hooks for the events of a queue, one at a time.
func (nt *Notifier) runQueue(ctx context.Context, q *queue) error {
	limits := map[string]*rate.Limiter{}
	for {
		w, ok := q.next(ctx)
		if !ok {
			return nil
		}
		if limits[w.Hook] == nil {
			limits[w.Hook] = rate.NewLimiter(rate.Every(runEvery), runBurst)
		}
		if limits[w.Hook].Wait(ctx) != nil {
			return nil // ctx has ended
		}
		select {
		case <-ctx.Done():
			return nil
		case q.turn <- struct{}{}:
		}
		nt.mu.Lock()
		missed := nt.missed[w.Hook]
		delete(nt.missed, w.Hook)
		nt.mu.Unlock()
		if err := nt.runHook(ctx, w, missed); err != nil && ctx.Err() == nil {
			nt.tree.Log.Warn("hook failed; nothing waits for it", "hook", w.Hook, "err", err)
		}
		<-q.turn
	}
}

// runHook runs a hook and waits for it. Any exit status but 0 is a failure.
func (nt *Notifier) runHook(ctx context.Context, w queued, missed int) error {
	c := nt.tree.Config()
	f := eventFacts{
		Schema: "clsync/event/1", Hook: w.Hook, Node: nt.tree.Node.Name(), Tree: nt.tree.Name, Root: c.Path, When: w.when.UTC(),
		Unit: control.Escape(string(w.Unit)), Peer: control.Escape(w.Peer), What: control.Escape(w.What), Missed: missed,
		Majority: nt.hasMajority(),
	}
	majority := ""
	if f.Majority != nil {
		majority = map[bool]string{true: "yes", false: "no"}[*f.Majority]
	}
	path := ""
	if w.Path != "" || w.Unit != "" {
		path = filepath.Join(c.Path, string(cmp.Or(w.Path, w.Unit.Folder())))
		f.Path = control.Escape(path)
	}
	facts, err := json.Marshal(f)
	if err != nil {
		return err
	}
	a, err := hook.Run(ctx, hook.Call{
		Program: filepath.Join(c.Hooks, w.Hook), Facts: facts, Timeout: time.Duration(c.HookTimeout),
		Env: map[string]string{
			"CLSYNC_HOOK": w.Hook, "CLSYNC_NODE": f.Node, "CLSYNC_TREE": f.Tree, "CLSYNC_ROOT": f.Root, "CLSYNC_UNIT": string(w.Unit),
			"CLSYNC_PATH": path, "CLSYNC_PEER": w.Peer, "CLSYNC_WHAT": f.What, "CLSYNC_MISSED": strconv.Itoa(missed),
			"CLSYNC_MAJORITY": majority,
		},
	})
	nt.tree.Log.Debug("hook", "hook", w.Hook, "unit", w.Unit.Quote(), "code", a.Code, "took", a.Took, "err", err)
	if err == nil && a.Code != 0 {
		err = fmt.Errorf("exit status %d", a.Code)
	}
	if said := strings.TrimSpace(string(a.Stderr)); err != nil && said != "" {
		err = fmt.Errorf("%w: %s", err, said)
	}
	return err
}
