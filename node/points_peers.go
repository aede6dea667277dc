package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// What nodes ask each other about points, and their answers.

const (
	// slowPeer is how long a step of a point waits for further peers once one has done it.
	slowPeer = 5 * time.Second
	// newestFirst is how long a claim lets a node with a newer point go first.
	newestFirst = 10 * time.Second
)

// pointPeers returns the connected peers that have points, and the line of a unit.
func (t *tree) pointPeers(ctx context.Context, u unit.Name) ([]signature.NodeID, signature.Dot, error) {
	var peers []signature.NodeID
	var line signature.Dot
	if err := t.call(ctx, func() {
		line = t.core.Branch(string(u))
		for id, s := range t.peers() {
			if s.Open && !t.node.isFirstRelease(id) {
				peers = append(peers, id)
			}
		}
	}); err != nil {
		return nil, signature.Dot{}, err
	}
	return peers, line, nil
}

// await returns the peers that have done a step. The others are left out of this point. It is
// an error if all are.
func (m *pointMaker) await(ctx context.Context, peers []signature.NodeID, step message.PointStep, k signature.VersionVector) (done []signature.NodeID, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	type answer struct {
		id  signature.NodeID
		err error
	}
	answers := make(chan answer, len(peers))
	for _, id := range peers {
		go func() { answers <- answer{id, m.t.awaitStep(ctx, id, m.unit, step, k)} }()
	}
	err = errors.New("no other node is connected")
	for range peers {
		a := <-answers
		m.locked(func() {
			if a.err != nil && !errors.Is(a.err, errPreempted) {
				m.leftOut[a.id] = a.err.Error()
			} else if a.err == nil && step == message.PointApplied {
				delete(m.leftOut, a.id)
			}
		})
		if a.err != nil {
			err = fmt.Errorf("%s: %w", m.t.node.knownName(a.id), a.err)
		} else if done = append(done, a.id); len(done) == 1 {
			defer time.AfterFunc(slowPeer, func() { cancel(errors.New("it is slower than the others")) }).Stop()
		}
	}
	if len(done) == 0 {
		return nil, err
	}
	return done, nil
}

// awaitStep asks a peer until it has done a step. A question that waited there would take one of
// the few places that all units share.
func (t *tree) awaitStep(ctx context.Context, id signature.NodeID, u unit.Name, step message.PointStep, k signature.VersionVector) error {
	for rest := enterLook; ; rest = min(rest*5/4, askRest) {
		r, err := t.askPoint(ctx, id, u, step, k)
		if err != nil || r.Waits == "" {
			return err
		}
		if !wait(ctx, rest) {
			return fmt.Errorf("%w; still waiting: %s", context.Cause(ctx), r.Waits)
		}
	}
}

func (t *tree) askPoint(ctx context.Context, id signature.NodeID, u unit.Name, step message.PointStep, k signature.VersionVector) (message.PointReply, error) {
	var r message.Reply
	err := hold(ctx, t.enquiries, func() (err error) {
		r, err = t.request(ctx, id, message.Ask{Verb: message.Applied, Unit: string(u), Patience: time.Minute, Known: k, Body: step.Encode()})
		return err
	})
	if err != nil {
		return message.PointReply{}, err
	}
	return message.DecodePointReply(r.Body)
}

// answerPoint says how far a point is here.
func (t *tree) answerPoint(ctx context.Context, u unit.Name, q message.Ask) ([]byte, error) {
	step, err := message.DecodePointStep(q.Body)
	if err != nil {
		return nil, err
	}
	if _, _, why := t.root.state(); why != nil {
		return nil, fmt.Errorf("its tree is stopped: %w", why)
	}
	if step != message.PointOnDisk && t.shutGates()[u] != "" {
		if why := t.closed(ctx, u, 0); why != "" {
			return nil, fmt.Errorf("%s is closed on %s: %s", u.Quote(), t.node.name, why)
		}
	}
	var r message.PointReply
	var refused error
	if err := t.call(ctx, func() {
		f := t.core.Following(string(u))
		r = message.PointReply{Consistent: f.Guarded() && !t.node.drained() && !t.cfg.Load().ReceiveOnly, OnDisk: f.OnDisk.RunOrder, Age: clock.Now().Sub(f.OnDisk.At)}
		if step != message.PointOnDisk {
			r.Waits, refused = t.pointWaits(u, step, q.Known)
		} else if f.Guarded() && t.core.HasLost(string(u)) {
			r.Waits = "a point of the variant that has won"
		}
	}); err != nil {
		return nil, err
	}
	return r.Encode(), refused
}

// pointWaits says what a step still waits for here, or why it will not be done. It is run by the
// tree's goroutine.
func (t *tree) pointWaits(u unit.Name, step message.PointStep, k signature.VersionVector) (string, error) {
	name := string(u)
	if why := t.core.SplitBlocks(name); why != "" && !t.core.Settles(name) && !t.core.SwapsAgain(clock.Now(), name) {
		return "", errors.New(why)
	}
	if !t.core.Known().CoversAll(k) {
		return "records on their way", nil
	}
	part, f := t.core.Progress(u.Folder(), k), t.core.Following(name)
	coming, missed := t.core.Unstaged(name, k)
	if step == message.PointStaged && coming == 0 {
		return "", nil
	}
	for _, s := range part.Stuck {
		// A landing ends by itself if it is stuck. One that has not begun may work this time.
		if coming > 0 && s.Why == replica.NotReceived || !s.Unreadable && !f.Guarded() && clock.Now().Sub(s.Since) > slowPeer {
			return "", fmt.Errorf("%s %s", s.Path.Quote(), stuckText(s))
		}
	}
	switch {
	case step == message.PointStaged:
		return fmt.Sprintf("%d contents to fetch", coming), nil
	case f.Follows && f.OnDisk.RunOrder == f.Run.RunOrder, !f.Follows && part.Behind == 0:
		return "", nil
	case t.core.Braked().Paths > 0 && coming == 0 && !f.Applying:
		return "", fmt.Errorf("it holds back deletions; there: clsync brake list %s", t.name)
	case f.Passed && len(part.Stuck) > 0:
		return "", fmt.Errorf("%s %s", part.Stuck[0].Path.Quote(), stuckText(part.Stuck[0]))
	case f.Passed || missed > 0:
		return "", errors.New("the unit was changed before the point was complete there")
	}
	return fmt.Sprintf("%d paths to land", part.Behind), nil
}

func stuckText(s replica.Stuck) string {
	if s.Err != nil {
		return s.Why + ": " + s.Err.Error()
	}
	return s.Why
}

// following says how a unit stands with its points here.
func (t *tree) following(ctx context.Context, u unit.Name) (replica.Following, error) {
	var f replica.Following
	if err := t.call(ctx, func() { f = t.core.Following(string(u)) }); err != nil {
		return replica.Following{}, err
	}
	return f, nil
}

// startingPoint says from which point a unit would start here, and which connected node has the
// newest if that is another. It is nil where the unit does not follow another node.
func (t *tree) startingPoint(ctx context.Context, u unit.Name) (*control.StartingPoint, error) {
	own, err := t.following(ctx, u)
	if err != nil || !own.Follows {
		return nil, err
	}
	peers, _, err := t.pointPeers(ctx, u)
	if err != nil {
		return nil, err
	}
	s := &control.StartingPoint{Node: t.node.knownName(own.Run.Node), Consistent: own.Guarded()}
	if s.Consistent {
		s.Seconds = max(0, clock.Now().Sub(own.OnDisk.At).Seconds())
	}
	newest := own.OnDisk.RunOrder
	for _, id := range peers {
		if id == own.Run.Node {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, askRound)
		r, err := t.askPoint(limited, id, u, message.PointOnDisk, nil)
		cancel()
		if err == nil && r.Consistent && (r.OnDisk.Compare(newest) > 0 || !s.Consistent && s.Newest == "") {
			newest, s.Newest, s.OlderSeconds = r.OnDisk, t.node.knownName(id), max(0, s.Seconds-r.Age.Seconds())
		}
	}
	return s, nil
}

// letNewestFirst waits, before a claim, while the unit is free and another node has a newer point.
func (t *tree) letNewestFirst(ctx context.Context, u unit.Name, alone bool) error {
	for end := clock.SinceBoot() + newestFirst; clock.SinceBoot() < end; {
		if s, err := t.startingPoint(ctx, u); err != nil || s == nil || s.Newest == "" {
			return err
		}
		if _, err := t.node.leases.wouldHold(ctx, t, u, alone); err != nil {
			return err
		}
		if !wait(ctx, askRest) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// stay has no further point of a unit begin to land, and waits for one that has.
func (t *tree) stay(ctx context.Context, u unit.Name) error {
	if _, err := t.submit(ctx, replica.PausePoints{Unit: string(u), On: true}); err != nil {
		return err
	}
	return t.until(ctx, func() string {
		if t.core.Following(string(u)).Applying {
			return "a point lands"
		}
		return ""
	})
}
