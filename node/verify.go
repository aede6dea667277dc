package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/verify"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/message"
)

// A verification compares a tree on all nodes that have it: what they list, by sums;
// what has not landed, by what each says of itself; and, if it is deep, what their disks
// hold, which each reads again. It changes nothing. What it finds it asks again, so that
// what is on its way is not taken for damage.
const (
	verifyAgain    = time.Second      // between two comparisons
	verifyFor      = 15 * time.Second // after which what is in flight is told as such
	verifyPatience = time.Minute      // for one answer
	rereadPatience = time.Hour        // likewise, of what may be one huge file
	maxDifferences = 1000             // that are told one by one
	comparedPaths  = 100_000          // about so many paths are compared one by one
	maxStates      = 1 << 20          // that a peer may name where that many were asked for
)

// A verifier is one verification.
type verifier struct {
	t        *tree
	unit     string // the path, or "."
	nodes    []*verified
	progress func(control.VerifyProgress)
	partly   bool // not all that differs was compared path by path

	mu   sync.Mutex
	done control.VerifyProgress
}

// verified is a node that takes part.
type verified struct {
	verify.Node
	id    signature.NodeID
	paths int64
	bytes int64
	more  bool // it names not all that is odd there
	err   error
}

// Verify compares a tree, or a path in it and all beneath, on all its nodes.
func (n *Node) Verify(ctx context.Context, tree, path string, deep bool, progress func(control.VerifyProgress)) (control.Verification, error) {
	out := control.Verification{Tree: tree, Path: path, Deep: deep}
	t := n.tree(tree)
	if t == nil {
		return out, errNoTree(tree)
	}
	return t.verifyTree(ctx, path, deep, progress)
}

// verifyTree compares the tree, or a path and all beneath it, on all nodes.
func (t *tree) verifyTree(ctx context.Context, path string, deep bool, progress func(control.VerifyProgress)) (control.Verification, error) {
	out := control.Verification{Tree: t.name, Path: path, Deep: deep}
	v := &verifier{t: t, unit: ".", progress: progress}
	if path = strings.Trim(path, "/"); path != "" && path != "." {
		p, err := signature.ParsePath(path)
		if err != nil {
			return out, fmt.Errorf("%w: %w", control.ErrRefused, err)
		}
		v.unit = string(p)
	}
	if !t.verifying.TryLock() {
		return out, fmt.Errorf("%w: tree %s is being verified from here already", control.ErrRefused, t.name)
	}
	defer t.verifying.Unlock()
	if !t.opened.Load() {
		return out, fmt.Errorf("%w: tree %s is starting", control.ErrRefused, t.name)
	}
	ctx, end := t.whileItRuns(ctx)
	defer end()
	began := clock.Now()
	err := v.run(ctx, deep, &out)
	if err == nil && v.unit != "." && len(out.Differences) == 0 {
		err = v.exists(ctx)
	}
	out.Seconds = time.Since(began).Seconds()
	return out, err
}

// exists returns an error if nothing is at the path here, and so, where nothing differs,
// on no node: a mistyped name is not "the same everywhere".
func (v *verifier) exists(ctx context.Context) error {
	t, p, listed := v.t, signature.Path(v.unit), false
	if err := t.call(ctx, func() {
		r, _ := t.store.Get(p)
		listed = slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.Exists() })
	}); err != nil || listed {
		return err
	}
	stands := false
	t.root.with(ctx, func(r *inspect.Root) { _, err := r.Stat(p); stands = err == nil })
	if stands {
		return fmt.Errorf("%w: %s stands here and is not replicated: the rules of tree %s leave it out, or it was made just now", control.ErrNotFound, p.Quote(), t.name)
	}
	return fmt.Errorf("%w: no such path in tree %s: %s", control.ErrNotFound, t.name, p.Quote())
}

// whileItRuns returns a context that also ends with the tree.
func (t *tree) whileItRuns(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		select {
		case <-t.loopDone:
			cancel(fmt.Errorf("tree %s has ended", t.name))
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil); <-gone }
}

func (v *verifier) run(ctx context.Context, deep bool, out *control.Verification) error {
	if err := v.gather(ctx, out); err != nil {
		return err
	}
	var found []verify.Difference
	if deep {
		found = v.reread(ctx)
	}
	var last []verify.Difference
	var told []verify.Difference
	for until := clock.Now().Add(verifyFor); ; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		now, err := v.compare(ctx, found)
		if err != nil {
			return err
		}
		settled := false
		if told, settled = verify.Settle(last, now); settled || clock.Now().After(until) {
			break
		}
		last = now
		wait(ctx, verifyAgain)
	}
	v.tell(out, told)
	return nil
}

// gather finds out who has the tree.
func (v *verifier) gather(ctx context.Context, out *control.Verification) error {
	t := v.t
	var members []signature.NodeID
	open := map[signature.NodeID]bool{}
	err := t.call(ctx, func() {
		for id := range t.core.Members() {
			members = append(members, id)
		}
		for id, s := range t.peers() {
			if open[id] = s.Open; s.Open && !slices.Contains(members, id) {
				members = append(members, id)
			}
		}
	})
	if err != nil {
		return err
	}
	v.nodes = []*verified{{Node: verify.Node{Name: t.node.name}, id: t.node.id}}
	for _, id := range members {
		if open[id] {
			v.nodes = append(v.nodes, &verified{Node: verify.Node{Name: t.node.knownName(id)}, id: id})
		} else {
			out.Nodes = append(out.Nodes, control.VerifiedNode{Name: t.node.knownName(id), Unreachable: "not connected"})
		}
	}
	slices.SortFunc(v.nodes[1:], func(a, b *verified) int { return strings.Compare(a.Name, b.Name) })
	return nil
}

// ask puts a question to a node, or to ourselves.
func (v *verifier) ask(ctx context.Context, n *verified, verb message.Verb, body []byte, wait time.Duration) ([]byte, error) {
	q := message.Ask{Verb: verb, Unit: v.unit, Body: body, Patience: wait}
	if n.id == v.t.node.id {
		return v.t.report(ctx, q)
	}
	r, err := v.t.askPeer(ctx, n.id, q)
	if err == nil && !r.Yes {
		err = errors.New(r.Text)
	}
	return r.Body, err
}

// each does something with every node that still takes part, side by side. One that
// fails is left out from then on, and told.
func (v *verifier) each(f func(*verified) error) {
	var g errgroup.Group
	for _, n := range v.nodes {
		if n.err == nil {
			g.Go(func() error { n.err = f(n); return nil })
		}
	}
	_ = g.Wait() // each has its own error
}

// here are the nodes that still take part.
func (v *verifier) here() (all []verify.Node) {
	for _, n := range v.nodes {
		if n.err == nil {
			all = append(all, n.Node)
		}
	}
	return all
}

// compare compares once, and adds what reading again has found.
func (v *verifier) compare(ctx context.Context, found []verify.Difference) ([]verify.Difference, error) {
	var mu sync.Mutex
	all := slices.Clone(found)
	v.each(func(n *verified) error {
		b, err := v.ask(ctx, n, message.Digests, nil, verifyPatience)
		if err != nil {
			return err
		}
		d, err := message.DecodeDigestsReply(b)
		if err != nil {
			return err
		}
		n.Known, n.Rules, n.Sums, n.paths = d.Known, d.Rules, d.Sums, int64(d.Paths)
		b, err = v.ask(ctx, n, message.States, message.StatesAsk{Odd: true}.Encode(), verifyPatience)
		if err != nil {
			return err
		}
		s, err := message.DecodeStatesReply(b)
		n.more = s.More
		mu.Lock()
		defer mu.Unlock()
		all = append(all, verify.Odd(n.Name, s.States)...)
		return err
	})
	if err := v.nodes[0].err; err != nil {
		return nil, fmt.Errorf("tree %s: %w", v.t.name, err)
	}
	nodes := v.here()
	v.partly = false
	if leaves := verify.Differing(nodes); *leaves != (signature.LeafSet{}) {
		leaves, whole := few(leaves, v.nodes)
		v.partly = !whole
		v.each(func(n *verified) error { return v.states(ctx, n, leaves, nil) })
		all = append(all, verify.Compare(v.here())...)
	}
	if slices.ContainsFunc(nodes, func(n verify.Node) bool { return n.Rules != nodes[0].Rules }) {
		var every signature.LeafSet
		for l := range signature.Leaf(signature.Leaves) {
			every.Put(l)
		}
		v.each(func(n *verified) error {
			return v.states(ctx, n, &every, func(page []message.PathState) {
				mu.Lock()
				defer mu.Unlock()
				for _, d := range verify.Odd(n.Name, page) {
					if d.Kind == verify.Rules && len(all) <= maxDifferences {
						d.Why = "left out by the rules there, which differ from those of other nodes"
						all = append(all, d)
					}
				}
			})
		})
	}
	return all, nil
}

// few returns so many of the leaves as hold about as many paths as can be compared, and
// whether these are all.
func few(leaves *signature.LeafSet, nodes []*verified) (*signature.LeafSet, bool) {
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

// states asks a node for all paths of some leaves. Without take they are kept.
func (v *verifier) states(ctx context.Context, n *verified, leaves *signature.LeafSet, take func([]message.PathState)) error {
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
		b, err := v.ask(ctx, n, message.States, message.StatesAsk{From: at, Leaves: leaves}.Encode(), verifyPatience)
		if err != nil {
			return err
		}
		s, err := message.DecodeStatesReply(b)
		if err != nil {
			return err
		}
		if !goesOn(at, s.Next) {
			return fmt.Errorf("%w: an answer that does not go on", ErrProtocol)
		}
		if take(s.States); keep && len(n.States) > maxStates {
			return fmt.Errorf("%w: names more than %d paths of %d leaves", ErrProtocol, maxStates, leaves.Count())
		}
		at = s.Next
	}
	return nil
}

// goesOn tells whether an answer brings us on.
func goesOn(from, next message.Cursor) bool {
	return next.Leaf > from.Leaf || next.Leaf == from.Leaf && next.Path > from.Path
}

// reread has every node read its disk again, each at its own pace.
func (v *verifier) reread(ctx context.Context) []verify.Difference {
	var mu sync.Mutex
	var all []verify.Difference
	v.each(func(n *verified) error {
		for at := (message.Cursor{}); !at.End(); {
			b, err := v.ask(ctx, n, message.Reread, message.RereadAsk{From: at}.Encode(), rereadPatience)
			if err != nil {
				return err
			}
			s, err := message.DecodeStatesReply(b)
			if err != nil {
				return err
			}
			if !goesOn(at, s.Next) {
				return fmt.Errorf("%w: an answer that does not go on", ErrProtocol)
			}
			at = s.Next
			n.bytes += int64(min(s.Bytes, 1<<62))
			mu.Lock()
			if len(all) <= maxDifferences {
				all = append(all, verify.Odd(n.Name, s.States)...)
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

// tell writes down what was found.
func (v *verifier) tell(out *control.Verification, all []verify.Difference) {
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
