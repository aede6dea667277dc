package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// A verification compares a tree on all its nodes: the versions by their digests, unapplied changes by
// each node's own report and, if it is deep, the disks, which each node rereads. It changes nothing.
// It repeats the comparison, so that a change in flight is not reported as damage.
const (
	verifyAgain    = time.Second      // between two comparisons
	verifyFor      = 15 * time.Second // after this, changes still in flight are reported as such
	openWait       = 5 * time.Second  // for a connected node that has not opened the tree yet
	answerTimeout  = time.Minute      // for one answer
	rereadTimeout  = time.Hour        // for an answer that may read one huge file
	maxDifferences = 1000             // reported one by one
	comparedPaths  = 100_000          // about so many paths are compared one by one
	maxStates      = 1 << 20          // limit on the paths that a peer returns for them
)

// A verifier is one verification.
type verifier struct {
	ck       *Checker
	path     string // the path, or "."
	nodes    []*participant
	progress func(control.VerifyProgress)
	partly   bool // not all that differs was compared path by path

	mu   sync.Mutex
	done control.VerifyProgress
}

// A participant is a node that takes part in a verification.
type participant struct {
	summary
	id    signature.NodeID
	paths int64
	bytes int64
	more  bool // its list of paths out of sync was truncated
	err   error

	firstAnswer time.Time // about its unrecorded changes
}

// Verify compares the tree, or a path and all beneath it, on all nodes.
func (ck *Checker) Verify(ctx context.Context, path string, deep bool, progress func(control.VerifyProgress)) (control.Verification, error) {
	out := control.Verification{Tree: ck.tree.Name, Path: path, Deep: deep}
	v := &verifier{ck: ck, path: ".", progress: progress}
	if path = strings.Trim(path, "/"); path != "" && path != "." {
		p, err := signature.ParsePath(path)
		if err != nil {
			return out, fmt.Errorf("%w: %w", control.ErrRefused, err)
		}
		v.path = string(p)
	}
	if !ck.verifying.TryLock() {
		return out, fmt.Errorf("%w: tree %s is being verified from here already", control.ErrRefused, ck.tree.Name)
	}
	defer ck.verifying.Unlock()
	if !ck.tree.Opened.Load() {
		return out, fmt.Errorf("%w: tree %s is starting", control.ErrRefused, ck.tree.Name)
	}
	ctx, end := ck.tree.WhileRunning(ctx)
	defer end()
	began := clock.Now()
	err := v.run(ctx, deep, &out)
	if err == nil && v.path != "." && len(out.Differences) == 0 {
		err = v.exists(ctx)
	}
	out.Seconds = time.Since(began).Seconds()
	return out, err
}

// exists returns an error if the path is not replicated here. It is called when no node differs, so
// that a mistyped name is not reported as "the same everywhere".
func (v *verifier) exists(ctx context.Context) error {
	ck, p, replicated := v.ck, signature.Path(v.path), false
	if err := ck.tree.Call(ctx, func() {
		r, _ := ck.tree.Index().Get(p)
		replicated = slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.Exists() })
	}); err != nil || replicated {
		return err
	}
	onDisk := false
	ck.root.With(ctx, func(r *inspect.Root) { _, err := r.Stat(p); onDisk = err == nil })
	if onDisk {
		return fmt.Errorf("%w: %s stands here and is not replicated: the rules of tree %s leave it out, or it was made just now", control.ErrNotFound, p.Quote(), ck.tree.Name)
	}
	return fmt.Errorf("%w: no such path in tree %s: %s", control.ErrNotFound, ck.tree.Name, p.Quote())
}

func (v *verifier) run(ctx context.Context, deep bool, out *control.Verification) error {
	if err := v.gather(ctx, out); err != nil {
		return err
	}
	var found []difference
	if deep {
		found = v.reread(ctx)
	}
	var last []difference
	var told []difference
	for until := clock.Now().Add(verifyFor); ; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		now, err := v.compare(ctx, found)
		if err != nil {
			return err
		}
		settled := false
		if told, settled = confirmed(last, now); settled || clock.Now().After(until) {
			break
		}
		last = now
		shell.Sleep(ctx, verifyAgain)
	}
	v.report(out, told)
	return nil
}

// gather finds out who has the tree.
func (v *verifier) gather(ctx context.Context, out *control.Verification) error {
	ck := v.ck
	if err := ck.awaitOpen(ctx); err != nil {
		return err
	}
	var members []signature.NodeID
	open := map[signature.NodeID]bool{}
	err := ck.tree.Call(ctx, func() {
		for id := range ck.tree.Core().Members() {
			members = append(members, id)
		}
		for id, s := range ck.tree.Peers() {
			if open[id] = s.Open; s.Open && !slices.Contains(members, id) {
				members = append(members, id)
			}
		}
	})
	if err != nil {
		return err
	}
	v.nodes = []*participant{{Name: ck.tree.Node.Name(), id: ck.tree.Node.ID()}}
	for _, id := range members {
		if open[id] {
			v.nodes = append(v.nodes, &participant{Name: ck.tree.Node.KnownName(id), id: id})
		} else {
			out.Nodes = append(out.Nodes, control.VerifiedNode{Name: ck.tree.Node.KnownName(id), Unreachable: "not connected"})
		}
	}
	slices.SortFunc(v.nodes[1:], func(a, b *participant) int { return strings.Compare(a.Name, b.Name) })
	return nil
}

// awaitOpen waits a while for connected members whose first head is still to come, as just after either tree has started.
func (ck *Checker) awaitOpen(ctx context.Context) error {
	for until := clock.Now().Add(openWait); ; {
		connected, awaited := ck.tree.Node.Hub().Peers(), false
		err := ck.tree.Call(ctx, func() {
			members, peers := ck.tree.Core().Members(), ck.tree.Peers()
			awaited = slices.ContainsFunc(connected, func(p session.Peer) bool {
				_, member := members[p.ID]
				return member && !peers[p.ID].Open
			})
		})
		if err != nil || !awaited || clock.Now().After(until) {
			return err
		}
		shell.Sleep(ctx, shell.AskPause)
	}
}

// ask puts a question to a node, or to ourselves.
func (v *verifier) ask(ctx context.Context, n *participant, verb message.Verb, body []byte, wait time.Duration) ([]byte, error) {
	q := message.Ask{Verb: verb, Unit: v.path, Body: body, Timeout: wait}
	if n.id == v.ck.tree.Node.ID() {
		return v.ck.Answer(ctx, q)
	}
	r, err := v.ck.tree.AskYes(ctx, n.id, q)
	return r.Body, err
}

// each runs f concurrently for the remaining nodes. A node for which f fails drops out, and is reported.
func (v *verifier) each(f func(*participant) error) {
	var g errgroup.Group
	for _, n := range v.nodes {
		if n.err == nil {
			g.Go(func() error { n.err = f(n); return nil })
		}
	}
	_ = g.Wait() // each has its own error
}

// remaining are the nodes that still take part.
func (v *verifier) remaining() (all []summary) {
	for _, n := range v.nodes {
		if n.err == nil {
			all = append(all, n.summary)
		}
	}
	return all
}

// compare compares the nodes once, and adds the findings of reread.
func (v *verifier) compare(ctx context.Context, found []difference) ([]difference, error) {
	var mu sync.Mutex
	all := slices.Clone(found)
	outOfSync := func(n *participant, a message.StatesAsk) error {
		b, err := v.ask(ctx, n, message.States, a.Encode(), answerTimeout)
		if err != nil {
			return err
		}
		s, err := message.DecodeStatesReply(b)
		n.more = n.more || s.More
		mu.Lock()
		defer mu.Unlock()
		all = append(all, selfReported(n.Name, s.States)...)
		if a.Unrecorded && s.More && len(s.States) == 0 {
			all = append(all, difference{Path: signature.Path(v.path), Node: n.Name, Kind: InFlight, Why: "the scan after its start has not ended"})
		}
		return err
	}
	// A change is first unrecorded, then unknown to others, then pending there. Asked in that order, one of the three shows it.
	v.each(func(n *participant) error {
		if n.more = false; n == v.nodes[0] || !v.ck.tree.Node.IsFirstRelease(n.id) {
			a := message.StatesAsk{OutOfSync: true, Unrecorded: true}
			if !n.firstAnswer.IsZero() { // later changes do not count, or a busy tree would never pass
				a.Age = clock.Now().Sub(n.firstAnswer)
			}
			if err := outOfSync(n, a); err != nil {
				return err
			}
			n.firstAnswer = cmp.Or(n.firstAnswer, clock.Now())
		}
		b, err := v.ask(ctx, n, message.Digests, nil, answerTimeout)
		if err != nil {
			return err
		}
		d, err := message.DecodeDigestsReply(b)
		if err != nil {
			return err
		}
		n.Known, n.Rules, n.Sums, n.paths = d.Known, d.Rules, d.Sums, int64(d.Paths)
		return outOfSync(n, message.StatesAsk{OutOfSync: true})
	})
	if err := v.nodes[0].err; err != nil {
		return nil, fmt.Errorf("tree %s: %w", v.ck.tree.Name, err)
	}
	nodes := v.remaining()
	v.partly = false
	if leaves := differingLeaves(nodes); *leaves != (signature.LeafSet{}) {
		leaves, whole := limitLeaves(leaves, v.nodes)
		v.partly = !whole
		v.each(func(n *participant) error { return v.states(ctx, n, leaves, nil) })
		all = append(all, compareNodes(v.remaining())...)
	}
	if slices.ContainsFunc(nodes, func(n summary) bool { return n.Rules != nodes[0].Rules }) {
		var every signature.LeafSet
		for l := range signature.Leaf(signature.Leaves) {
			every.Put(l)
		}
		v.each(func(n *participant) error {
			return v.states(ctx, n, &every, func(page []message.PathState) {
				mu.Lock()
				defer mu.Unlock()
				for _, d := range selfReported(n.Name, page) {
					if d.Kind == Rules && len(all) <= maxDifferences {
						d.Why = "left out by the rules there, which differ from those of other nodes"
						all = append(all, d)
					}
				}
			})
		})
	}
	return all, nil
}

// limitLeaves limits leaves to about comparedPaths paths, and reports whether all leaves fit.
func limitLeaves(leaves *signature.LeafSet, nodes []*participant) (*signature.LeafSet, bool) {
	paths := int64(1)
	for _, n := range nodes {
		paths = max(paths, n.paths)
	}
	rest := max(1, int64(comparedPaths)*signature.Leaves/paths)
	if int64(leaves.Count()) <= rest {
		return leaves, true
	}
	var some signature.LeafSet
	for l := range leaves.All {
		if rest--; rest < 0 {
			break
		}
		some.Put(l)
	}
	return &some, false
}

// states fetches a node's paths of some leaves page by page: into take or, if that is nil, into n.States.
func (v *verifier) states(ctx context.Context, n *participant, leaves *signature.LeafSet, take func([]message.PathState)) error {
	keep := take == nil
	if keep {
		n.States = map[signature.Path]message.PathState{}
		take = func(page []message.PathState) {
			for _, s := range page {
				n.States[s.Path] = s
			}
		}
	}
	for at := (message.Cursor{}); !at.End(); {
		b, err := v.ask(ctx, n, message.States, message.StatesAsk{From: at, Leaves: leaves}.Encode(), answerTimeout)
		if err != nil {
			return err
		}
		s, err := message.DecodeStatesReply(b)
		if err != nil {
			return err
		}
		if !advances(at, s.Next) {
			return fmt.Errorf("%w: an answer that does not go on", shell.ErrProtocol)
		}
		if take(s.States); keep && len(n.States) > maxStates {
			return fmt.Errorf("%w: names more than %d paths of %d leaves", shell.ErrProtocol, maxStates, leaves.Count())
		}
		at = s.Next
	}
	return nil
}

// advances reports whether a reply moves the cursor forward.
func advances(from, next message.Cursor) bool {
	return next.Leaf > from.Leaf || next.Leaf == from.Leaf && next.Path > from.Path
}

// reread has every node read its disk again, each at its own pace.
func (v *verifier) reread(ctx context.Context) []difference {
	var mu sync.Mutex
	var all []difference
	v.each(func(n *participant) error {
		for at := (message.Cursor{}); !at.End(); {
			b, err := v.ask(ctx, n, message.Reread, message.RereadAsk{From: at}.Encode(), rereadTimeout)
			if err != nil {
				return err
			}
			s, err := message.DecodeStatesReply(b)
			if err != nil {
				return err
			}
			if !advances(at, s.Next) {
				return fmt.Errorf("%w: an answer that does not go on", shell.ErrProtocol)
			}
			at = s.Next
			n.bytes += int64(min(s.Bytes, 1<<62))
			mu.Lock()
			if len(all) <= maxDifferences {
				all = append(all, selfReported(n.Name, s.States)...)
			}
			mu.Unlock()
			v.note(int64(min(s.Paths, 1<<32)), int64(min(s.Bytes, 1<<50)))
		}
		return nil
	})
	return all
}

func (v *verifier) note(paths, bytes int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.done.Paths += paths
	v.done.Bytes += bytes
	v.progress(v.done)
}

// report writes down what was found.
func (v *verifier) report(out *control.Verification, all []difference) {
	for _, n := range v.nodes {
		o := control.VerifiedNode{Name: n.Name, Paths: n.paths, Bytes: n.bytes, More: n.more}
		if n.err != nil {
			o.Unreachable = n.err.Error()
		}
		out.Nodes = append(out.Nodes, o)
	}
	out.More = v.partly
	for i, d := range all {
		if i == maxDifferences {
			out.More = true
			break
		}
		out.Differences = append(out.Differences, control.Difference{
			Path: string(d.Path), Node: d.Node, With: d.With, Kind: string(d.Kind), Passing: d.Kind.Passing(), Reason: d.Why,
		})
	}
}
