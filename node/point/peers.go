package point

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// What nodes ask each other about points, and their answers.

// Peers returns the connected peers whose release has points, and the unit's branch.
func (ps *Points) Peers(ctx context.Context, u unit.Name) ([]signature.NodeID, signature.Dot, error) {
	var peers []signature.NodeID
	var branch signature.Dot
	if err := ps.tree.Call(ctx, func() {
		branch = ps.tree.Core().Branch(string(u))
		for id, s := range ps.tree.Peers() {
			if s.Open && !ps.tree.Node.IsFirstRelease(id) {
				peers = append(peers, id)
			}
		}
	}); err != nil {
		return nil, signature.Dot{}, err
	}
	return peers, branch, nil
}

// AwaitStep polls a peer until it has done a step. A question that waited on the peer would occupy one
// of the few slots that all units share.
func (ps *Points) AwaitStep(ctx context.Context, id signature.NodeID, u unit.Name, step message.PointStep, k signature.VersionVector) error {
	for rest := 5 * time.Millisecond; ; rest = min(rest*5/4, shell.AskPause) {
		r, err := ps.Ask(ctx, id, u, step, k)
		if err != nil || r.Waits == "" {
			return err
		}
		if !shell.Sleep(ctx, rest) {
			return fmt.Errorf("%w; still waiting: %s", context.Cause(ctx), r.Waits)
		}
	}
}

// AwaitClear waits until nothing that a peer knows of would hold up a point. A no counts once it has lasted.
func (ps *Points) AwaitClear(ctx context.Context, id signature.NodeID, u unit.Name, k signature.VersionVector) error {
	err := ps.AwaitStep(ctx, id, u, message.PointClear, k)
	for end := clock.SinceBoot() + shell.ObstacleWait; err != nil && clock.SinceBoot() < end && shell.Sleep(ctx, shell.AskPause); {
		err = ps.AwaitStep(ctx, id, u, message.PointClear, k)
	}
	return err
}

// Ask asks a peer once how far it is with a step.
func (ps *Points) Ask(ctx context.Context, id signature.NodeID, u unit.Name, step message.PointStep, k signature.VersionVector) (message.PointReply, error) {
	r, err := ps.tree.RequestInTurn(ctx, id, message.Ask{Verb: message.Applied, Unit: string(u), Timeout: time.Minute, Known: k, Body: step.Encode()})
	if err != nil {
		return message.PointReply{}, err
	}
	return message.DecodePointReply(r.Body)
}

// Answer tells a peer how far this node is with a step of its point.
func (ps *Points) Answer(ctx context.Context, u unit.Name, q message.Ask) ([]byte, error) {
	step, err := message.DecodePointStep(q.Body)
	if err != nil {
		return nil, err
	}
	if _, _, why := ps.root.State(); why != nil {
		return nil, fmt.Errorf("its tree is stopped: %w", why)
	}
	if step == message.PointRetry {
		_, err := ps.tree.Submit(ctx, replica.RetryUnit{Unit: string(u)})
		return message.PointReply{}.Encode(), err
	}
	if step != message.PointOnDisk && ps.units.Releasing(u) {
		return message.PointReply{Waits: "the last changes of its own term to be recorded"}.Encode(), nil
	}
	if step != message.PointOnDisk && ps.units.Blocked()[u] != "" {
		if why := ps.units.WhyBlocked(ctx, u, 0); why != "" {
			return nil, fmt.Errorf("%s is closed on %s: %s", u.Quote(), ps.tree.Node.Name(), why)
		}
	}
	var r message.PointReply
	var refused error
	if err := ps.tree.Call(ctx, func() {
		f := ps.tree.Core().Following(string(u))
		r = message.PointReply{Consistent: f.Guarded() && !ps.tree.Node.Drained() && !ps.tree.Config().ReceiveOnly, OnDisk: f.OnDisk.RunOrder, Age: clock.Now().Sub(f.OnDisk.At)}
		switch step {
		case message.PointOnDisk:
			r.Pending = ps.tree.Core().Progress(string(u), nil).Pending
			if f.Guarded() && ps.tree.Core().HasLost(string(u)) {
				r.Waits = "a point of the variant that has won"
			}
		case message.PointClear:
			r.Waits, refused = ps.landingWaitsFor(u, q.Known)
		default:
			r.Waits, refused = ps.stepWaitsFor(u, step, q.Known)
		}
	}); err != nil {
		return nil, err
	}
	return r.Encode(), refused
}

// landingWaitsFor says what would delay a point of the changes that k covers, or keep it from landing. It runs in the loop.
// A copy that waits for no point applies changes meanwhile, which may remove an obstacle.
func (ps *Points) landingWaitsFor(u unit.Name, k signature.VersionVector) (string, error) {
	part := ps.tree.Core().Progress(string(u), k)
	if why := ps.tree.Obstacle(part); why != "" && part.Behind > 0 && ps.tree.Core().Following(string(u)).Guarded() {
		return "", errors.New(why)
	}
	if part.Scanning {
		return "its scan for changes that were made while it did not run", nil
	}
	if part.Slowed > 0 {
		return fmt.Sprintf("the brake, to see whether more than %d deletions come", part.Slowed), nil
	}
	return "", nil
}

// stepWaitsFor says what a step still waits for here, or why it will not be done. It runs in the loop.
func (ps *Points) stepWaitsFor(u unit.Name, step message.PointStep, k signature.VersionVector) (string, error) {
	name := string(u)
	if why := ps.tree.Core().SplitStuck(clock.Now(), name); why != "" {
		return "", errors.New(why)
	}
	if !ps.tree.Core().Known().CoversAll(k) {
		return "records on their way", nil
	}
	part, f := ps.tree.Core().Progress(string(u), k), ps.tree.Core().Following(name)
	coming, missed := ps.tree.Core().Unstaged(name, k)
	if step == message.PointStaged && coming == 0 {
		return "", nil
	}
	for _, s := range part.Stuck {
		if s.Retrying {
			continue
		}
		// Applying a point ends by itself if it is stuck. A point not yet begun may succeed this time.
		if coming > 0 && s.Why == replica.NotReceived || !s.Unreadable && !f.Guarded() && clock.Now().Sub(s.Since) > slowPeer {
			return "", fmt.Errorf("%s %s", s.Path.Quote(), shell.StuckText(s))
		}
	}
	switch {
	case step == message.PointStaged:
		return fmt.Sprintf("%d contents to fetch", coming), nil
	case f.Follows && f.OnDisk.RunOrder == f.Run.RunOrder, !f.Follows && part.Behind == 0:
		return "", nil
	case ps.tree.Core().Braked().Paths > 0 && coming == 0 && !f.Applying:
		return "", fmt.Errorf("it holds back deletions; there: clsync brake list %s", ps.tree.Name)
	case f.Passed && len(part.Stuck) > 0:
		return "", fmt.Errorf("%s %s", part.Stuck[0].Path.Quote(), shell.StuckText(part.Stuck[0]))
	case f.Passed || missed > 0:
		return "", errors.New("the unit was changed before the point was complete there")
	}
	return fmt.Sprintf("%d paths to land", part.Behind), nil
}

// Following returns the core's state of a unit's points.
func (ps *Points) Following(ctx context.Context, u unit.Name) (replica.Following, error) {
	var f replica.Following
	if err := ps.tree.Call(ctx, func() { f = ps.tree.Core().Following(string(u)) }); err != nil {
		return replica.Following{}, err
	}
	return f, nil
}

// StartingPoint says from which point a unit would start here, and which connected node has the
// newest if that is another. It is nil where the copy follows no node and lacks nothing, or has no points.
func (ps *Points) StartingPoint(ctx context.Context, u unit.Name) (*control.StartingPoint, error) {
	own, err := ps.Following(ctx, u)
	if err != nil {
		return nil, err
	}
	if !own.Follows {
		return ps.partlyLanded(ctx, u)
	}
	peers, _, err := ps.Peers(ctx, u)
	if err != nil {
		return nil, err
	}
	s := &control.StartingPoint{Node: ps.tree.Node.KnownName(own.Run.Node), Consistent: own.Guarded()}
	if s.Consistent {
		s.Seconds = max(0, clock.Now().Sub(own.OnDisk.At).Seconds())
	}
	peers = slices.DeleteFunc(peers, func(id signature.NodeID) bool { return id == own.Run.Node })
	if id, r, _ := ps.newestAmong(ctx, u, peers); !id.IsZero() && (!s.Consistent || r.OnDisk.Compare(own.OnDisk.RunOrder) > 0) {
		s.Newest, s.OlderSeconds = ps.tree.Node.KnownName(id), max(0, s.Seconds-r.Age.Seconds())
	}
	return s, nil
}

// partlyLanded is StartingPoint for a copy that follows no node. What was changed while the unit did not run, or before
// its start was noticed, lands file by file.
func (ps *Points) partlyLanded(ctx context.Context, u unit.Name) (*control.StartingPoint, error) {
	if ps.whyOff() != "" {
		return nil, nil
	}
	pending := 0
	if err := ps.tree.Call(ctx, func() { pending = ps.tree.Core().Progress(string(u), nil).Pending }); err != nil || pending == 0 {
		return nil, err
	}
	return &control.StartingPoint{}, nil
}

// PauseApplying keeps further points of a unit from being applied, and waits for the one in progress.
func (ps *Points) PauseApplying(ctx context.Context, u unit.Name) error {
	if _, err := ps.tree.Submit(ctx, replica.PausePoints{Unit: string(u), On: true}); err != nil {
		return err
	}
	return ps.AwaitLanding(ctx, u)
}

// AwaitLanding waits for the point of a unit that is being applied, if there is one.
func (ps *Points) AwaitLanding(ctx context.Context, u unit.Name) error {
	return ps.tree.Until(ctx, func() string {
		if ps.tree.Core().Following(string(u)).Applying {
			return "a point lands"
		}
		return ""
	})
}
