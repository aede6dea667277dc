package shell

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// A large tree answers nothing while it opens its index or takes a long step, just like one whose disk hangs. A claim
// must wait for the first and do without the second. Pulses tell them apart, since they are answered outside the loop.

const (
	pulseEvery     = 250 * time.Millisecond
	silenceTimeout = 20 * time.Second // without a reply, and without a change of the pulse
	headTimeout    = time.Second      // for a peer without a pulse, whose session may have just begun
)

var (
	errSilent       = fmt.Errorf("it was silent for %s", silenceTimeout)
	errBusy         = fmt.Errorf("it was busy for %s", PeerTimeout)
	errNotConnected = errors.New("it is not connected")
	errNotStarted   = errors.New("the tree has not started there")
)

// IsSilence reports whether a question was given up because the peer does not answer.
func IsSilence(err error) bool { return errors.Is(err, errSilent) || errors.Is(err, errBusy) }

// signs count what was heard of a peer's tree.
type signs struct {
	replies, progress uint64
	absent            uint64 // pulses that said that it does not run
}

// A pulse is shared by all who wait for one peer.
type pulse struct {
	mu    sync.Mutex
	asked time.Time
	count uint64
	heard signs
}

func (p *pulse) noteReply() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard.replies++
}

// NotePulse takes a peer's answer to a pulse.
func (t *Tree) NotePulse(from signature.NodeID, count uint64) {
	p := &t.turns.of(from).pulse
	p.mu.Lock()
	defer p.mu.Unlock()
	if count == 0 {
		p.heard.absent++
	} else if count != p.count {
		p.heard.progress++
	}
	p.count = count
}

// read returns what was heard, and whether the caller is to ask again.
func (p *pulse) read() (heard signs, ask bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := clock.Now(); now.Sub(p.asked).Abs() >= pulseEvery {
		p.asked, ask = now, true
	}
	return p.heard, ask
}

// A peerWatch decides when to do without a peer. It counts its checks and not the time, since our own loop may be the busy one.
type peerWatch struct {
	tree               *Tree
	peer               signature.NodeID
	last               signs
	silent, unanswered time.Duration
	absent             bool // by the answer to the last check
}

// check is to be called every pulseEvery. It returns why to wait no longer.
func (w *peerWatch) check() error {
	now, ask := w.tree.turns.of(w.peer).pulse.read()
	if ask {
		w.tree.Node.AskPulse(w.peer, w.tree.Name)
	}
	w.silent, w.unanswered = w.silent+pulseEvery, w.unanswered+pulseEvery
	if now.replies != w.last.replies {
		w.silent, w.unanswered = 0, 0
	} else if now.progress != w.last.progress {
		w.silent = 0
	}
	w.absent, w.last = now.absent != w.last.absent, now
	switch {
	case w.silent >= silenceTimeout:
		return errSilent
	case w.unanswered >= PeerTimeout:
		return errBusy
	}
	return nil
}

// AskUnlessSilent is Ask for a short question, of which there may be many. It gives up once the peer has answered none of them for
// too long. So all who wait for a silent peer give up together, and nobody does who waits in a long line for a sound one.
func (t *Tree) AskUnlessSilent(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for w := (peerWatch{tree: t, peer: to}); Sleep(ctx, pulseEvery); {
			if err := w.check(); err != nil {
				cancel(err)
			}
		}
	}()
	return t.askInTurn(ctx, to, q)
}

// ConnectedPeers is OpenPeers with those on which the tree may still be starting.
func (t *Tree) ConnectedPeers(ctx context.Context) ([]signature.NodeID, error) {
	var ids []signature.NodeID // a call that was given up may still write to it
	if err := t.Call(ctx, func() {
		peers := t.Peers()
		for id, p := range peers {
			if p.Open {
				ids = append(ids, id)
			}
		}
		for id := range t.Core().Members() {
			if !peers[id].Open && t.Node.IsPartner(id) { // the loop may not have heard of the session yet
				ids = append(ids, id)
			}
		}
	}); err != nil {
		return nil, err
	}
	return ids, nil
}

// AwaitOpen waits until a connected peer has sent its head, so that it can be asked.
func (t *Tree) AwaitOpen(ctx context.Context, id signature.NodeID) error {
	const polls = 10 // between two checks
	w := peerWatch{tree: t, peer: id}
	for i := 1; ; i++ {
		open := false
		if err := t.Call(ctx, func() { open = t.Peers()[id].Open }); err != nil || open {
			return err
		}
		if w.unanswered >= headTimeout && !t.Node.IsPartner(id) {
			return errNotConnected
		}
		if !Sleep(ctx, pulseEvery/polls) || w.unanswered >= headTimeout && (w.absent || t.Node.IsFirstRelease(id)) {
			return errNotStarted
		}
		if i%polls == 0 {
			if err := w.check(); err != nil {
				return fmt.Errorf("%w: %w", errNotStarted, err)
			}
		}
	}
}
