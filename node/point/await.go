package point

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// How long a point waits for which peer. A slow one must not make the copies of the others old. But if it never
// got a point, its own copy would stop being consistent. So it has the time between two points.

// slowPeer is how long a step of a point waits for further peers once one has done it.
const slowPeer = 5 * time.Second

var errSlower = errors.New("it is slower than the others")

// slowPeers are those for which a step has stopped waiting, each with what it lacked then.
type slowPeers map[signature.NodeID]error

// await waits for the peers to do a step, and returns those that did. Those that need more time are put into slow, and
// the others skip this point. It fails if none did.
func (m *Maker) await(ctx context.Context, peers []signature.NodeID, step message.PointStep, k signature.VersionVector, slow slowPeers) (done []signature.NodeID, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	type answer struct {
		id  signature.NodeID
		err error
	}
	answers := make(chan answer, len(peers))
	for _, id := range peers {
		go func() { answers <- answer{id, m.ps.AwaitStep(ctx, id, m.unit, step, k)} }()
	}
	err = errors.New("no other node is connected")
	for range peers {
		a := <-answers
		switch delete(slow, a.id); {
		case a.err != nil && errors.Is(context.Cause(ctx), errSlower):
			slow[a.id] = a.err
		case a.err != nil && !errors.Is(a.err, errPreempted):
			m.locked(func() { m.skipped[a.id] = a.err.Error() })
		case a.err == nil && step == message.PointApplied:
			m.locked(func() { delete(m.skipped, a.id) })
		}
		if a.err != nil {
			err = fmt.Errorf("%s: %w", m.ps.tree.Node.KnownName(a.id), a.err)
		} else if done = append(done, a.id); len(done) == 1 {
			defer time.AfterFunc(slowPeer, func() { cancel(errSlower) }).Stop()
		}
	}
	if len(done) == 0 {
		return nil, err
	}
	return done, nil
}

// awaitSlow waits for slow peers to apply a point, until the next one is due or the unit stops.
func (m *Maker) awaitSlow(ctx context.Context, slow slowPeers, k signature.VersionVector) {
	waiting, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() {
		defer cancel(errSlower)
		for {
			if left := m.timeToSpare(ctx); left <= 0 || !shell.Sleep(waiting, min(left, runsEvery)) {
				return
			}
		}
	})
	for len(slow) > 0 && waiting.Err() == nil {
		_, _ = m.await(waiting, slices.Collect(maps.Keys(slow)), message.PointApplied, k, slow) // it notes each failure
	}
}

// timeToSpare returns for how long the maker has nothing else to do.
func (m *Maker) timeToSpare(ctx context.Context) time.Duration {
	paused := false
	m.locked(func() { paused = m.paused > 0 })
	left, err := m.untilDue(ctx)
	if paused || err != nil {
		return 0
	}
	if runs, _, err := m.runs(ctx); err != nil || !runs {
		return 0
	}
	return left
}

// leaveOut notes the peers that were too slow for a point.
func (m *Maker) leaveOut(slow slowPeers) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, why := range slow {
		m.skipped[id] = why.Error()
	}
}
