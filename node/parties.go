package node

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/verdict"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// An askedNode is what a party said.
type askedNode struct {
	side  message.SideReply
	clock verdict.Clock
}

// askSides asks each party what it knows of the unit and what its clock shows.
func (t *tree) askSides(ctx context.Context, c splitCase, run uint64) (map[signature.NodeID]askedNode, error) {
	all := map[signature.NodeID]askedNode{}
	for i, side := range c.sides {
		var others []signature.NodeID
		for j, o := range c.sides {
			if j != i {
				others = append(others, o.Nodes...)
			}
		}
		for _, id := range side.Nodes {
			var a askedNode
			err := hold(ctx, t.splits.parties, func() (err error) {
				a, err = t.askNode(ctx, c.unit, id, message.SideAsk{From: others, Case: c.id, Run: run})
				return err
			})
			if err != nil {
				return nil, fmt.Errorf("waits for what %s knows: %w", t.node.knownName(id), err)
			}
			all[id] = a
		}
	}
	return all, nil
}

func (t *tree) askNode(ctx context.Context, u unit.Name, id signature.NodeID, ask message.SideAsk) (a askedNode, err error) {
	if id == t.node.id {
		a.side, err = t.sideReply(ctx, u, ask)
		a.clock.Now = clock.Now().UTC()
		return a, err
	}
	r, err := t.askPeer(ctx, id, message.Ask{Verb: message.Side, Unit: string(u), Patience: judgePatience, Body: ask.Encode()})
	if err == nil && !r.Yes {
		err = errors.New(r.Text)
	}
	if err == nil {
		a.side, err = message.DecodeSideReply(r.Body)
	}
	for i := 0; i < clockAsks && err == nil; i++ {
		var c verdict.Clock
		if c, err = t.askClock(ctx, id); err == nil && (i == 0 || c.Error < a.clock.Error) {
			a.clock = c
		}
	}
	return a, err
}

// askClock measures a peer's clock.
func (t *tree) askClock(ctx context.Context, peer signature.NodeID) (verdict.Clock, error) {
	sent := clock.Now()
	r, err := t.askPeer(ctx, peer, message.Ask{Verb: message.Clock, Unit: string(unit.Whole), Patience: judgePatience})
	half := time.Since(sent) / 2
	if err == nil && !r.Yes {
		err = errors.New(r.Text)
	}
	if err == nil && len(r.Body) != 8 {
		err = fmt.Errorf("a time of %d bytes", len(r.Body))
	}
	if err != nil {
		return verdict.Clock{}, err
	}
	at := time.Unix(0, int64(binary.BigEndian.Uint64(r.Body)))
	return verdict.Clock{Now: at.UTC(), Ahead: verdict.Seconds(at.Sub(sent.Add(half))), Error: verdict.Seconds(half)}, nil
}

// splitHere refuses a question about a unit of whose split this node does not know: no
// program is run for it, and nothing is counted. Who is asked too early is asked again.
func (t *tree) splitHere(ctx context.Context, u unit.Name, asks signature.NodeID) error {
	open, leaves := false, false
	if err := t.call(ctx, func() { open, leaves = t.core.Undecided(string(u)), t.core.LeavesTo(string(u), asks) }); err != nil {
		return err
	}
	if open && !leaves {
		return fmt.Errorf("%s decides about %s itself", t.node.name, u.Quote())
	}
	if !open {
		return fmt.Errorf("%s knows of no split of %s that is not decided", t.node.name, u.Quote())
	}
	return nil
}

// sideReply says what this node knows of itself as a party of a unit's split.
func (t *tree) sideReply(ctx context.Context, u unit.Name, ask message.SideAsk) (r message.SideReply, err error) {
	if t.hooked(hookRunning) {
		if runs, err := t.runs(ctx, u); err == nil && !runs {
			r.Ran = message.RanNo
		}
	}
	l, err := t.node.leases.status(ctx, t.name, u)
	if err != nil {
		return r, err
	}
	if l != nil && t.cfg.Load().Lease {
		r.Lease, r.Epoch = l.Here, l.Epoch
	}
	err = t.call(ctx, func() {
		peers := t.peers()
		for _, id := range ask.From {
			if at := peers[id].Disconnected; !at.IsZero() && at.Add(-noticeLag).After(r.Since) {
				r.Since = at.Add(-noticeLag)
			}
		}
		maps.DeleteFunc(t.splits.sided, func(other unit.Name, _ caseRuns) bool { return !t.core.Undecided(string(other)) })
		r.Runs = t.splits.count(u, ask)
		r.Lease = r.Lease || t.core.HeldAlone(string(u)) // its end decides nothing
	})
	r.Majority = t.node.leases.hadMajority(r.Since)
	if at := t.lastRan(u); !at.IsZero() && !at.Before(r.Since) {
		r.Ran = message.RanYes
	}
	if run := t.lastRun(u); run != nil && run.Verb == "checkpoint" && !run.Running && run.Error == "" {
		r.Checkpoint = run.Began
	}
	return r, err
}

// caseRuns are the runs of a program that this node was asked for as a party of a case.
type caseRuns struct {
	id   signature.Case
	runs map[uint64]bool
}

// maxRuns bounds how many of them are told apart.
const maxRuns = 1000

// count notes that a party is asked for a run, and returns how many others there were
// about the same case.
func (s *splits) count(u unit.Name, ask message.SideAsk) uint64 {
	if s.sided == nil {
		s.sided = map[unit.Name]caseRuns{}
	}
	c := s.sided[u]
	if c.id != ask.Case || c.runs == nil {
		c = caseRuns{ask.Case, map[uint64]bool{}}
	}
	s.sided[u] = c
	if len(c.runs) < maxRuns {
		c.runs[ask.Run] = true
	}
	others := uint64(len(c.runs))
	if c.runs[ask.Run] {
		others--
	}
	return others
}

// splitFacts puts the facts together.
func (t *tree) splitFacts(ctx context.Context, c splitCase, asked map[signature.NodeID]askedNode) (f verdict.Facts, err error) {
	root := t.cfg.Load().Path
	f = verdict.Facts{
		Schema: verdict.Schema, Case: hex.EncodeToString(c.id[:]), Attempt: 1, Node: t.node.name, Tree: t.name, Root: root,
		Unit: verdict.Name(c.unit), Path: verdict.Name(filepath.Join(root, string(c.unit.Folder()))),
	}
	for i, side := range c.sides {
		s, ahead := t.sideFacts(side, asked)
		for _, id := range side.Nodes {
			f.Attempt = max(f.Attempt, int(asked[id].side.Runs)+1)
		}
		here := func(p signature.Path) (signature.Signature, signature.Dot) {
			r, _ := t.store.Get(p)
			return r.OnDisk, r.Applied.Version.Dot
		}
		if err := t.call(ctx, func() { s.Take(changesOf(c.unit, c.sides, i, here, s.Since, ahead)) }); err != nil {
			return f, err
		}
		f.Sides = append(f.Sides, s)
	}
	f.Class = verdict.Classify(f.Sides)
	return f, nil
}

// sideFacts are a side's facts but for its changes, and by how much each of its nodes'
// clocks is ahead of that of the node that speaks for it.
func (t *tree) sideFacts(side replica.SplitSide, asked map[signature.NodeID]askedNode) (verdict.Side, map[signature.NodeID]time.Duration) {
	speaker := asked[side.Node].clock
	s := verdict.Side{Name: t.node.knownName(side.Node), ID: side.Node.String(), Ran: verdict.RanNo, Clock: &speaker}
	ahead := map[signature.NodeID]time.Duration{}
	for _, id := range side.Nodes {
		a := asked[id]
		s.Nodes = append(s.Nodes, t.node.knownName(id))
		ahead[id] = time.Duration(a.clock.Ahead - asked[side.Node].clock.Ahead)
		s.Clock.Error = max(s.Clock.Error, a.clock.Error)
		if at := a.side.Since.Add(-ahead[id]); !a.side.Since.IsZero() && (s.Since == nil || at.Before(*s.Since)) {
			s.Since = &at
		}
		if at := a.side.Checkpoint; !at.IsZero() && (s.Generation == nil || at.After(*s.Generation)) {
			s.Generation = &at
		}
		if m := a.side.Majority; m != message.MajorityUnknown && (s.Majority == nil || !*s.Majority) {
			yes := m == message.MajorityYes
			s.Majority = &yes
		}
		s.Lease, s.Epoch = s.Lease || a.side.Lease, max(s.Epoch, a.side.Epoch)
		switch {
		case a.side.Ran == message.RanYes:
			s.Ran = verdict.RanYes
		case a.side.Ran == message.RanUnknown && s.Ran == verdict.RanNo:
			s.Ran = verdict.RanUnknown
		}
	}
	return s, ahead
}

// hold runs f while it holds one of so many places as the channel has.
func hold(ctx context.Context, places chan struct{}, f func() error) error {
	select {
	case places <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-places }()
	return f()
}
