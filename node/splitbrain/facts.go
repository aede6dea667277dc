package splitbrain

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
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
func (sb *Resolver) askSides(ctx context.Context, c splitCase, run uint64) (map[signature.NodeID]askedNode, error) {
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
			err := shell.WithSlot(ctx, sb.askSlots, func() (err error) {
				a, err = sb.askNode(ctx, c.unit, id, message.SideAsk{From: others, Case: c.id, Run: run})
				return err
			})
			if err != nil {
				return nil, fmt.Errorf("waits for what %s knows: %w", sb.tree.Node.KnownName(id), err)
			}
			all[id] = a
		}
	}
	return all, nil
}

func (sb *Resolver) askNode(ctx context.Context, u unit.Name, id signature.NodeID, ask message.SideAsk) (a askedNode, err error) {
	if id == sb.tree.Node.ID() {
		a.side, err = sb.sideReply(ctx, u, ask)
		return a, err
	}
	r, err := sb.tree.AskYes(ctx, id, message.Ask{Verb: message.Side, Unit: string(u), Timeout: askTimeout, Body: ask.Encode()})
	if err == nil {
		a.side, err = message.DecodeSideReply(r.Body)
	}
	for i := 0; i < clockAsks && err == nil; i++ {
		var c verdict.Clock
		if c, err = sb.askClock(ctx, id); err == nil && (i == 0 || c.Error < a.clock.Error) {
			a.clock = c
		}
	}
	return a, err
}

// askClock measures a peer's clock.
func (sb *Resolver) askClock(ctx context.Context, peer signature.NodeID) (verdict.Clock, error) {
	sent := clock.Now()
	r, err := sb.tree.AskYes(ctx, peer, message.Ask{Verb: message.Clock, Unit: string(unit.Whole), Timeout: askTimeout})
	half := time.Since(sent) / 2
	if err == nil && len(r.Body) != 8 {
		err = fmt.Errorf("a time of %d bytes", len(r.Body))
	}
	if err != nil {
		return verdict.Clock{}, err
	}
	at := time.Unix(0, int64(binary.BigEndian.Uint64(r.Body)))
	return verdict.Clock{Ahead: verdict.Seconds(at.Sub(sent.Add(half))), Error: verdict.Seconds(half)}, nil
}

// checkSessions fails unless the core has a session with each party. An answer may come before the party's first head.
func (sb *Resolver) checkSessions(ctx context.Context, u unit.Name) error {
	var absent signature.NodeID
	if err := sb.tree.Call(ctx, func() { absent = sb.tree.Core().PartyWithoutSession(string(u)) }); err != nil {
		return err
	}
	if !absent.IsZero() {
		return fmt.Errorf("waits for a session with %s", sb.tree.Node.KnownName(absent))
	}
	return nil
}

// awaitRecords waits until this node knows what the parties had announced when they answered. A session that has
// outlasted a short outage may be far behind. After recordsTimeout the case is decided by what has come.
func (sb *Resolver) awaitRecords(ctx context.Context, u unit.Name, asked map[signature.NodeID]askedNode) {
	limited, cancel := context.WithTimeout(ctx, recordsTimeout)
	defer cancel()
	var announced signature.VersionVector
	err := sb.tree.Until(limited, func() string {
		if announced == nil {
			announced = signature.VersionVector{}
			for id := range asked {
				announced.Join(sb.tree.Core().Announced(id))
			}
		}
		if !sb.tree.Core().Known().CoversAll(announced) {
			return "the parties' records"
		}
		return ""
	})
	if err != nil && ctx.Err() == nil {
		sb.tree.Log.Warn("a split brain is decided although some changes of its parties have not arrived", "unit", u.Quote(), "err", err)
	}
}

// splitFacts puts the facts together.
func (sb *Resolver) splitFacts(ctx context.Context, c splitCase, asked map[signature.NodeID]askedNode) (f verdict.Facts, err error) {
	root := sb.tree.Config().Path
	f = verdict.Facts{
		Schema: verdict.Schema, Case: hex.EncodeToString(c.id[:]), Attempt: 1, Node: sb.tree.Node.Name(), Tree: sb.tree.Name, Root: root,
		Unit: verdict.Name(c.unit), Path: verdict.Name(filepath.Join(root, string(c.unit.Folder()))),
	}
	var aheads []map[signature.NodeID]time.Duration
	for _, side := range c.sides {
		s, ahead := sb.sideFacts(side, asked)
		f.Sides, aheads = append(f.Sides, s), append(aheads, ahead)
		for _, id := range side.Nodes {
			f.Attempt = max(f.Attempt, int(asked[id].side.Runs)+1)
		}
	}
	here := func(p signature.Path) (signature.Signature, signature.Dot) {
		r, _ := sb.tree.Index().Get(p)
		return r.OnDisk, r.Applied.Version.Dot
	}
	for i := range f.Sides {
		if err := sb.tree.Call(ctx, func() { f.Sides[i].Take(changesOf(c.unit, c.sides, i, here, apartSince(f.Sides, i), aheads[i])) }); err != nil {
			return f, err
		}
	}
	f.Class = verdict.Classify(f.Sides)
	return f, nil
}

// sideFacts returns a side's facts without its changes, and how far each of its nodes' clocks is ahead
// of side.Node's.
func (sb *Resolver) sideFacts(side replica.SplitSide, asked map[signature.NodeID]askedNode) (verdict.Side, map[signature.NodeID]time.Duration) {
	speaker := asked[side.Node].clock
	speaker.Now = clock.Now().Add(time.Duration(speaker.Ahead)).UTC() // a change since the measurement is not in its future
	s := verdict.Side{Name: sb.tree.Node.KnownName(side.Node), ID: side.Node.String(), Ran: verdict.RanNo, Clock: &speaker}
	ahead := map[signature.NodeID]time.Duration{}
	for _, id := range side.Nodes {
		a := asked[id]
		s.Nodes = append(s.Nodes, sb.tree.Node.KnownName(id))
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
