package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/verify"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/signature/wire"
	"github.com/clsync/clsync/transfer/message"
)

// What a node answers when it, or a peer, compares the tree: see verify.go. Nothing here
// changes anything.

const (
	rereadRate  = 128 << 20               // bytes a second that all who verify a tree may have read here
	rereadPage  = 3 * time.Second         // after which a reply tells how far it got
	rereadAgain = 1500 * time.Millisecond // after which what was found is looked at again
	smallRead   = 64 << 10                // what reading a small file counts for
)

// report answers the verbs about a path and all beneath it.
func (t *tree) report(ctx context.Context, q message.Ask) ([]byte, error) {
	in := within(q.Unit)
	switch q.Verb {
	case message.Digests:
		return t.digests(ctx, q.Unit, in)
	case message.States:
		a, err := message.DecodeStatesAsk(q.Body)
		if err != nil {
			return nil, err
		}
		if a.Odd {
			return t.odd(ctx, in)
		}
		return t.states(ctx, a, in)
	}
	a, err := message.DecodeRereadAsk(q.Body)
	if err != nil {
		return nil, err
	}
	return t.reread(ctx, a.From, in)
}

// within returns what tells whether a path is the one asked about, or beneath it.
func within(unit string) func(signature.Path) bool {
	if unit == "." {
		return func(signature.Path) bool { return true }
	}
	top := signature.Path(unit)
	return func(p signature.Path) bool { return p == top || p.In(top) }
}

// rulesDigest tells apart what nodes leave out.
func (t *tree) rulesDigest() (d [16]byte) {
	c := t.cfg.Load()
	w := wire.NewWriter()
	for _, list := range [][]string{c.Ignore, c.Only} {
		w.Array(len(list))
		for _, s := range list {
			w.String(s)
		}
	}
	sum := sha256.Sum256(w.Frame())
	copy(d[:], sum[:])
	return d
}

func (t *tree) digests(ctx context.Context, unit string, in func(signature.Path) bool) ([]byte, error) {
	d := message.DigestsReply{Rules: t.rulesDigest(), Sums: &signature.Sums{}}
	var why error
	err := t.call(ctx, func() {
		d.Known = t.core.Known().Clone()
		if unit == "." {
			*d.Sums, d.Paths = t.core.Sums(), uint64(t.store.Len())
		}
		_, _, why = t.root.state()
	})
	if err = errors.Join(err, why); err != nil {
		return nil, err
	}
	if unit == "." {
		return d.Encode(), nil
	}
	// Not one snapshot: what changes meanwhile is compared again.
	for l := range d.Sums {
		recs, err := t.leaf(ctx, signature.Leaf(l), in)
		if err != nil {
			return nil, err
		}
		for _, r := range recs {
			if s := signature.SumOf(signature.PathVersions{Path: r.Path, Versions: r.Versions}); s != (signature.Sum{}) {
				d.Sums[l] = d.Sums[l].Add(s)
				d.Paths++
			}
		}
	}
	return d.Encode(), nil
}

func nextLeaf(c message.Cursor) message.Cursor { return message.Cursor{Leaf: c.Leaf + 1} }

// leaf returns the records of a leaf that list anything, of the paths asked about.
func (t *tree) leaf(ctx context.Context, l signature.Leaf, in func(signature.Path) bool) (recs []signature.Record, err error) {
	err = t.call(ctx, func() {
		t.store.ByLeaf(l, func(p signature.Path) bool {
			if in(p) {
				if r, ok := t.store.Get(p); ok {
					recs = append(recs, r)
				}
			}
			return true
		})
	})
	return recs, err
}

// state is run by the tree's goroutine.
func (t *tree) state(r signature.Record) message.PathState {
	s := message.PathState{Path: r.Path, Sum: signature.SumOf(signature.PathVersions{Path: r.Path, Versions: r.Versions})}
	standing, why := t.core.StatusOf(clock.Now(), r.Path)
	s.Status, s.Why = uint8(standing), why
	if len(r.Versions) > 0 {
		v := r.Versions[0]
		s.Dot, s.Type, s.Size, s.MTime = v.Dot, v.Sig.Type, v.Sig.Size, v.Sig.MTime
	}
	return s
}

func (t *tree) odd(ctx context.Context, in func(signature.Path) bool) ([]byte, error) {
	out := message.StatesReply{Next: message.Cursor{Leaf: signature.Leaves}}
	err := t.call(ctx, func() {
		paths, more := t.core.OutOfSync(message.MaxStates, in)
		out.More = more
		for _, p := range paths {
			r, _ := t.store.Get(p)
			r.Path = p
			s := t.state(r)
			if s.Status == uint8(replica.InSync) || s.Status == uint8(replica.Ignored) {
				continue
			}
			if out.Full() {
				out.More = true
				return
			}
			out.States = append(out.States, s)
		}
	})
	return out.Encode(), err
}

func (t *tree) states(ctx context.Context, a message.StatesAsk, in func(signature.Path) bool) ([]byte, error) {
	out := message.StatesReply{Next: a.From}
	for ; !out.Next.End(); out.Next = nextLeaf(out.Next) {
		if !a.Leaves.Has(out.Next.Leaf) {
			continue
		}
		full := false
		err := t.call(ctx, func() {
			t.store.ByLeaf(out.Next.Leaf, func(p signature.Path) bool {
				if p <= out.Next.Path || !in(p) {
					return true
				}
				if full = out.Full(); full {
					return false
				}
				r, _ := t.store.Get(p)
				r.Path = p
				out.States, out.Next.Path = append(out.States, t.state(r)), p
				return true
			})
		})
		if err != nil || full {
			return out.Encode(), err
		}
	}
	return out.Encode(), nil
}

// reread reads again, from the disk, what stands at the paths from a cursor on, for
// some seconds, and names what is not as its record says. What it finds it looks at
// twice, the second time after a rest.
func (t *tree) reread(ctx context.Context, from message.Cursor, in func(signature.Path) bool) ([]byte, error) {
	out := message.StatesReply{Next: from}
	if _, _, reason := t.root.state(); reason != nil {
		return nil, reason
	}
	var why error
	began := clock.Now()
	ok := t.root.with(ctx, func(root *inspect.Root) {
		out, why = message.StatesReply{Next: from}, nil
		var odd []signature.Record
		for ; !out.Next.End(); out.Next = nextLeaf(out.Next) {
			var recs []signature.Record
			if recs, why = t.leaf(ctx, out.Next.Leaf, in); why != nil {
				return
			}
			for _, r := range recs {
				if r.Path <= out.Next.Path {
					continue
				}
				if out.Paths > 0 && (time.Since(began) > rereadPage || len(odd) >= message.MaxStates/2) {
					out.States, why = t.rereadAgain(ctx, root, odd)
					return
				}
				finding, _ := t.judge(ctx, root, r, t.pace)
				if ctx.Err() != nil {
					why = context.Cause(ctx)
					return
				}
				if finding != 0 {
					odd = append(odd, r)
				}
				out.Next.Path = r.Path
				out.Paths++
				out.Bytes += uint64(max(0, r.OnDisk.Size))
			}
		}
		out.States, why = t.rereadAgain(ctx, root, odd)
	})
	if !ok && why == nil {
		why = context.Cause(ctx)
	}
	if why != nil {
		return nil, fmt.Errorf("read again: %w", why)
	}
	return out.Encode(), nil
}

// rereadAgain looks a second time at what a first one has found: by now it may have
// landed, or been noticed.
func (t *tree) rereadAgain(ctx context.Context, root *inspect.Root, odd []signature.Record) (all []message.PathState, err error) {
	if len(odd) == 0 {
		return nil, nil
	}
	if !wait(ctx, rereadAgain) {
		return nil, context.Cause(ctx)
	}
	for _, old := range odd {
		var r signature.Record
		var s message.PathState
		if err := t.call(ctx, func() {
			r, _ = t.store.Get(old.Path)
			r.Path = old.Path
			s = t.state(r)
		}); err != nil {
			return nil, err
		}
		if s.Status == uint8(replica.Ignored) {
			continue
		}
		finding, why := t.judge(ctx, root, r, t.pace)
		if finding == 0 {
			continue
		}
		if finding == verify.Content {
			t.rots(r, why)
		}
		if s.Status == uint8(replica.InFlight) {
			finding, why = s.Status, s.Why
		}
		s.Status, s.Why = finding, why
		all = append(all, s)
	}
	return all, nil
}

// judge reads one path again and says what it is like, given its record.
func (t *tree) judge(ctx context.Context, root *inspect.Root, r signature.Record, pace func(context.Context, int) error) (finding uint8, why string) {
	if err := pace(ctx, smallRead); err != nil {
		return 0, ""
	}
	l := root.Reread(ctx, r.Path, pace)
	if errors.Is(l.Err, inspect.ErrChanging) {
		return verify.Unnoticed, "being written"
	}
	return verify.Judge(r, l, func() bool { return root.Written(r.Path) })
}

// newPacer returns what holds reading down to so many bytes a second.
func newPacer(bytes int) func(context.Context, int) error {
	l := rate.NewLimiter(rate.Limit(bytes), max(bytes, 2<<20))
	return func(ctx context.Context, n int) error { return l.WaitN(ctx, min(n, l.Burst())) }
}
