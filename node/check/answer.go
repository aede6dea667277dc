package check

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/signature/wire"
	"github.com/clsync/clsync/transfer/message"
)

// A node's answers to a verification, whether it leads that itself or a peer does.

const (
	rereadRate   = 128 << 20               // bytes a second, for all verifications of a tree together
	rereadPage   = 3 * time.Second         // time spent reading for one reply
	confirmAfter = 1500 * time.Millisecond // pause before a finding is checked again
	smallRead    = 64 << 10                // bytes charged to the rate for opening a file
)

// Answer answers the questions Digests, States and Reread. q.Unit is any path, or ".".
func (ck *Checker) Answer(ctx context.Context, q message.Ask) ([]byte, error) {
	in := beneath(q.Unit)
	switch q.Verb {
	case message.Digests:
		return ck.digests(ctx, q.Unit, in)
	case message.States:
		a, err := message.DecodeStatesAsk(q.Body)
		if err != nil {
			return nil, err
		}
		if a.OutOfSync {
			return ck.outOfSync(ctx, a, in)
		}
		return ck.states(ctx, a, in)
	}
	a, err := message.DecodeRereadAsk(q.Body)
	if err != nil {
		return nil, err
	}
	return ck.reread(ctx, a.From, in)
}

// beneath returns a predicate for a path and all beneath it.
func beneath(path string) func(signature.Path) bool {
	if path == "." {
		return func(signature.Path) bool { return true }
	}
	top := signature.Path(path)
	return func(p signature.Path) bool { return p == top || p.In(top) }
}

// rulesDigest hashes the ignore rules, so that nodes can compare them.
func (ck *Checker) rulesDigest() (d [16]byte) {
	c := ck.tree.Config()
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

func (ck *Checker) digests(ctx context.Context, path string, in func(signature.Path) bool) ([]byte, error) {
	d := message.DigestsReply{Rules: ck.rulesDigest(), Sums: &signature.Sums{}}
	var why error
	err := ck.tree.Call(ctx, func() {
		d.Known = ck.tree.Core().Known().Clone()
		if path == "." {
			*d.Sums, d.Paths = ck.tree.Core().Sums(), uint64(ck.tree.Index().Len())
		}
		_, _, why = ck.root.State()
	})
	if err = errors.Join(err, why); err != nil {
		return nil, err
	}
	if path == "." {
		return d.Encode(), nil
	}
	// The leaves are not read atomically. The verifier compares again if something changes.
	for l := range d.Sums {
		recs, err := ck.leaf(ctx, signature.Leaf(l), in)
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

// leaf returns the records of a leaf of the digest tree whose paths satisfy in.
func (ck *Checker) leaf(ctx context.Context, l signature.Leaf, in func(signature.Path) bool) (recs []signature.Record, err error) {
	err = ck.tree.Call(ctx, func() {
		ck.tree.Index().ByLeaf(l, func(p signature.Path) bool {
			if in(p) {
				if r, ok := ck.tree.Index().Get(p); ok {
					recs = append(recs, r)
				}
			}
			return true
		})
	})
	return recs, err
}

// state describes a path for a verifier. It runs in the loop.
func (ck *Checker) state(r signature.Record) message.PathState {
	s := message.PathState{Path: r.Path, Sum: signature.SumOf(signature.PathVersions{Path: r.Path, Versions: r.Versions})}
	status, why := ck.tree.Core().StatusOf(clock.Now(), r.Path)
	s.Status, s.Why = uint8(status), why
	if len(r.Versions) > 0 {
		v := r.Versions[0]
		s.Dot, s.Type, s.Size, s.MTime = v.Dot, v.Sig.Type, v.Sig.Size, v.Sig.MTime
	}
	return s
}

func (ck *Checker) stateAt(p signature.Path) message.PathState {
	r, _ := ck.tree.Index().Get(p)
	r.Path = p
	return ck.state(r)
}

func (ck *Checker) outOfSync(ctx context.Context, a message.StatesAsk, in func(signature.Path) bool) ([]byte, error) {
	if a.Unrecorded && a.Age == 0 && ck.tree.WhyStalled() == "" { // a stalled loop takes no events
		if err := ck.tree.AwaitMonitor(ctx); err != nil {
			return nil, err
		}
	}
	out := message.StatesReply{Next: message.Cursor{Leaf: signature.Leaves}}
	err := ck.tree.Call(ctx, func() {
		var paths []signature.Path
		if a.Unrecorded {
			paths, out.More = ck.tree.Core().Unrecorded(clock.Now().Add(-a.Age), message.MaxStates, in)
		} else {
			paths, out.More = ck.tree.Core().OutOfSync(message.MaxStates, in)
		}
		for _, p := range paths {
			s := ck.stateAt(p)
			if a.Unrecorded && s.Status == uint8(replica.InSync) {
				s.Status, s.Why = uint8(replica.InFlight), "being scanned"
			}
			if s.Status == uint8(replica.InSync) || s.Status == uint8(replica.Ignored) {
				continue
			}
			if p.IsTooLong() { // no message can name it
				for p.IsTooLong() {
					p, _ = p.Parent()
				}
				s = ck.stateAt(p)
				s.Status, s.Why = uint8(replica.Unreadable), "beneath it, "+signature.ErrTooLong.Error()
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

func (ck *Checker) states(ctx context.Context, a message.StatesAsk, in func(signature.Path) bool) ([]byte, error) {
	out := message.StatesReply{Next: a.From}
	for ; !out.Next.End(); out.Next = nextLeaf(out.Next) {
		if !a.Leaves.Has(out.Next.Leaf) {
			continue
		}
		full := false
		err := ck.tree.Call(ctx, func() {
			ck.tree.Index().ByLeaf(out.Next.Leaf, func(p signature.Path) bool {
				if p <= out.Next.Path || !in(p) {
					return true
				}
				if full = out.Full(); full {
					return false
				}
				r, _ := ck.tree.Index().Get(p)
				r.Path = p
				out.States, out.Next.Path = append(out.States, ck.state(r)), p
				return true
			})
		})
		if err != nil || full {
			return out.Encode(), err
		}
	}
	return out.Encode(), nil
}

// reread reads paths from the disk, from a cursor on and for about rereadPage. It reports those that
// differ from their record twice.
func (ck *Checker) reread(ctx context.Context, from message.Cursor, in func(signature.Path) bool) ([]byte, error) {
	out := message.StatesReply{Next: from}
	if _, _, reason := ck.root.State(); reason != nil {
		return nil, reason
	}
	var why error
	began := clock.Now()
	ok := ck.root.With(ctx, func(root *inspect.Root) {
		out, why = message.StatesReply{Next: from}, nil
		var suspects []signature.Record
		for ; !out.Next.End(); out.Next = nextLeaf(out.Next) {
			var recs []signature.Record
			if recs, why = ck.leaf(ctx, out.Next.Leaf, in); why != nil {
				return
			}
			for _, r := range recs {
				if r.Path <= out.Next.Path {
					continue
				}
				if out.Paths > 0 && (time.Since(began) > rereadPage || len(suspects) >= message.MaxStates/2) {
					out.States, why = ck.confirm(ctx, root, suspects)
					return
				}
				_, finding, _ := ck.rereadPath(ctx, root, r, ck.pace)
				if ctx.Err() != nil {
					why = context.Cause(ctx)
					return
				}
				if finding != 0 {
					suspects = append(suspects, r)
				}
				out.Next.Path = r.Path
				out.Paths++
				out.Bytes += uint64(max(0, r.OnDisk.Size))
			}
		}
		out.States, why = ck.confirm(ctx, root, suspects)
	})
	if !ok && why == nil {
		why = context.Cause(ctx)
	}
	if why != nil {
		return nil, fmt.Errorf("read again: %w", why)
	}
	return out.Encode(), nil
}

// confirm rereads the suspects after a pause, in which an apply or inspection may have explained them.
func (ck *Checker) confirm(ctx context.Context, root *inspect.Root, suspects []signature.Record) (all []message.PathState, err error) {
	if len(suspects) == 0 {
		return nil, nil
	}
	if !shell.Sleep(ctx, confirmAfter) {
		return nil, context.Cause(ctx)
	}
	for _, old := range suspects {
		var r signature.Record
		var s message.PathState
		if err := ck.tree.Call(ctx, func() {
			r, _ = ck.tree.Index().Get(old.Path)
			r.Path = old.Path
			s = ck.state(r)
		}); err != nil {
			return nil, err
		}
		if s.Status == uint8(replica.Ignored) {
			continue
		}
		l, finding, why := ck.rereadPath(ctx, root, r, ck.pace)
		if finding == 0 || signature.IsMount(l.Err) { // the core knows of a mount only while it retries that path
			continue
		}
		if isRot(r, l, finding) {
			ck.NoteCorrupted(r, l.OrUnreadable().Sig.Hash)
		}
		if s.Status == uint8(replica.InFlight) {
			finding, why = s.Status, s.Why
		}
		s.Status, s.Why = finding, why
		all = append(all, s)
	}
	return all, nil
}
