package shell

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

// Program is the daemon's own program, for its helper verbs. Its file may have been deleted, or replaced by another release.
const Program = "/proc/self/exe"

// A Node is the daemon as the features see it. It is safe for concurrent use; node.Node
// documents the methods.
type Node interface {
	Name() string
	ID() signature.NodeID
	Config() *config.Config
	Drained() bool

	Hub() *session.Hub
	Registry() *trust.Nodes
	PeerName(signature.NodeID) string
	KnownName(signature.NodeID) string
	IsFirstRelease(signature.NodeID) bool
	IsPartner(signature.NodeID) bool
	IntroduceAll()
	AskPulse(to signature.NodeID, tree string)
}

// ErrProtocol ends the session of a peer that breaks the protocol.
var ErrProtocol = errors.New("protocol broken")

// ErrDisconnected says that the session ended before the reply came.
var ErrDisconnected = errors.New("the connection broke")

// ErrStalled says that a peer has not looked at a question, because its tree waits for its disk. Its text begins such a
// reply, so it must not change.
var ErrStalled = errors.New("stalled: ")

// PeerTimeout is how long a peer may take to begin a push or to answer, not counting the transfer
// itself. After it, another peer may be asked.
const PeerTimeout = 2 * time.Minute

// AskTimeout bounds one question of a claim or yield. A peer answers few questions at once and many
// units may move together, so a long wait is made of repeated short questions.
const AskTimeout = 2 * time.Second

// AskPause is the pause before a question is repeated after a no.
const AskPause = 100 * time.Millisecond

// A Peer is the state of a tree's session with one node.
type Peer struct {
	Connected    bool
	Open         bool      // it has sent its head, so it has the tree
	Disconnected time.Time // when a session last ended; zero: never
	Pages        uint64    // received of a changeset that is not complete yet
}

// OpenPeers returns the peers that have the tree and are connected.
func (t *Tree) OpenPeers(ctx context.Context) (peers []signature.NodeID, err error) {
	err = t.Call(ctx, func() {
		for id, s := range t.Peers() {
			if s.Open {
				peers = append(peers, id)
			}
		}
	})
	return peers, err
}

// Alone reports whether no connected peer has the tree. It runs in the loop.
func (t *Tree) Alone() bool {
	for _, s := range t.Peers() {
		if s.Open {
			return false
		}
	}
	return true
}

// Absent lists the nodes that have the tree and are not connected. It runs in the loop.
func (t *Tree) Absent() []control.Absence {
	all, peers := []control.Absence{}, t.Peers()
	for id := range t.Core().Members() {
		if peers[id].Open {
			continue
		}
		a := control.Absence{Node: t.Node.KnownName(id)}
		if at := peers[id].Disconnected; !at.IsZero() {
			a.Since = &at
		}
		all = append(all, a)
	}
	slices.SortFunc(all, func(a, b control.Absence) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// Request is AskYes, but first checks that the peer's release knows the verb.
func (t *Tree) Request(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error) {
	if err := t.checkVerb(to, q.Verb); err != nil {
		return message.Reply{}, err
	}
	return t.AskYes(ctx, to, q)
}

func (t *Tree) checkVerb(to signature.NodeID, v message.Verb) error {
	if v > message.Knows && t.Node.IsFirstRelease(to) {
		return fmt.Errorf("%s is not connected, or of a release that cannot do this for another node", t.Node.KnownName(to))
	}
	return nil
}

// AskYes is Ask, but a negative reply is an error.
func (t *Tree) AskYes(ctx context.Context, to signature.NodeID, q message.Ask) (message.Reply, error) {
	return needYes(t.Ask(ctx, to, q))
}

// needYes turns a negative reply into an error.
func needYes(r message.Reply, err error) (message.Reply, error) {
	if err == nil && !r.Yes {
		err = errors.New(r.Text)
	}
	return r, err
}

// Send sends a frame to a peer. It waits while the queue is full, so the loop must not call it.
func (t *Tree) Send(ctx context.Context, to signature.NodeID, typ byte, frame []byte) error {
	return RetryWhileFull(ctx, func() error { return t.Node.Hub().Send(to, typ, frame) })
}

// RetryWhileFull repeats send while the peer's queue is full, for up to half a minute.
func RetryWhileFull(ctx context.Context, send func() error) error {
	for start := clock.Now(); ; {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := send()
		if !errors.Is(err, session.ErrFull) || time.Since(start) > 30*time.Second {
			return err
		}
		if !Sleep(ctx, 5*time.Millisecond) {
			return ctx.Err()
		}
	}
}
