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

	paths, others chan queued // events about paths may be very many, so they have their own queue
	bursts        bursts
	blockedUnits  map[unit.Name]bool // as last notified; owned by the loop

	mu     sync.Mutex
	missed map[string]int // dropped events, by hook
}

// New returns the Notifier of a tree.
func New(t *shell.Tree, hasMajority func() *bool) *Notifier {
	return &Notifier{
		tree: t, hasMajority: hasMajority, paths: make(chan queued, queueLen), others: make(chan queued, queueLen),
		bursts: bursts{news: make(chan struct{}, 1)}, blockedUnits: map[unit.Name]bool{},
	}
}

// Names of the programs in a tree's folder of hooks that are told of what has happened.
// Nothing waits for them, but for before-apply.
const (
	OnConflict  = "on-conflict"  // a path was changed on several nodes at once
	OnHeld      = "on-held"      // a unit is held: split brain, or an operator's word
	OnResolved  = "on-resolved"  // a conflict was decided here; a unit is no longer held
	OnNewNode   = "on-new-node"  // a node was let in for the first time
	OnPeerLost  = "on-peer-lost" // a peer has not been connected for lostAfter
	OnIsolated  = "on-isolated"  // and it was the last
	beforeApply = "before-apply" // what others changed is about to come into a unit
	afterApply  = "after-apply"  // nothing came any more for applyRest
)

// Bounds of telling. A hook that is told of more than it keeps up with misses the rest,
// and is told how much.
const (
	queueLen      = 64              // occasions that wait
	runEvery      = time.Second     // between two runs of one hook
	runBurst      = 10              // which so many may follow at once
	PeerLostAfter = 5 * time.Second // so that a connection made anew at once is none lost
	applyQuiet    = 5 * time.Second
)

// An Event is what a hook is told of. What does not apply is empty.
type Event struct {
	Hook string
	Unit unit.Name
	Path signature.Path
	Peer string
	What string
}

// eventFacts is its JSON document.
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
	// Majority: this side has one of the voters. Nil: there are none.
	Majority *bool `json:"majority,omitempty"`
}

type queued struct {
	Event
	when time.Time
}

// Start starts the notifier's goroutines in g.
func (nt *Notifier) Start(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { return nt.runQueue(ctx, nt.paths) })
	g.Go(func() error { return nt.runQueue(ctx, nt.others) })
	g.Go(func() error { return nt.runAfterApply(ctx) })
}

// Notify has a hook of the tree run, if there is one. It never waits: what finds the queue
// full is counted, and the hook hears of the number when it is run next.
func (nt *Notifier) Notify(ev Event) {
	if !nt.tree.HasHook(ev.Hook) {
		return
	}
	queue := nt.others
	if ev.Path != "" {
		queue = nt.paths
	}
	select {
	case queue <- queued{ev, clock.Now()}:
		return
	default:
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

// NotifyPath tells a hook of what a notice says of a path.
func (nt *Notifier) NotifyPath(hook string, n replica.Notice) {
	u, _ := nt.tree.Config().Units.Of(n.Path)
	nt.Notify(Event{Hook: hook, Unit: u, Path: n.Path, What: n.Text})
}

// NotifyBlocked tells that a unit has come to be held, or goes on; not that it is held for
// another reason by now.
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

// runQueue runs the hooks that are told of something, one after the other.
func (nt *Notifier) runQueue(ctx context.Context, queue <-chan queued) error {
	limits := map[string]*rate.Limiter{}
	for {
		var w queued
		select {
		case <-ctx.Done():
			return nil
		case w = <-queue:
		}
		if limits[w.Hook] == nil {
			limits[w.Hook] = rate.NewLimiter(rate.Every(runEvery), runBurst)
		}
		if limits[w.Hook].Wait(ctx) != nil {
			return nil // the end
		}
		nt.mu.Lock()
		missed := nt.missed[w.Hook]
		delete(nt.missed, w.Hook)
		nt.mu.Unlock()
		if err := nt.runHook(ctx, w, missed); err != nil && ctx.Err() == nil {
			nt.tree.Log.Warn("hook failed; nothing waits for it", "hook", w.Hook, "err", err)
		}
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
