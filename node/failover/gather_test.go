package failover

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/transfer/message"
)

// A brokenSession ends at the first question. The next session begins after a gap.
type brokenSession struct {
	shelltest.Loop
	peer  signature.Actor
	gap   time.Duration
	broke time.Time
}

func (s *brokenSession) isUp() bool { return s.broke.IsZero() || time.Since(s.broke) >= s.gap }

func (s *brokenSession) Peers() map[signature.NodeID]shell.Peer {
	return map[signature.NodeID]shell.Peer{s.peer.Node: {Open: s.isUp(), Disconnected: s.broke}}
}

func (s *brokenSession) Ask(context.Context, signature.NodeID, message.Ask) (message.Reply, error) {
	if s.broke.IsZero() {
		s.broke = time.Now()
	}
	if !s.isUp() {
		return message.Reply{}, shell.ErrDisconnected
	}
	return message.Reply{Yes: true, Body: message.EncodeKnown(signature.VersionVector{s.peer: 7})}, nil
}

type brokenSessionNode struct {
	shelltest.Node
	*brokenSession
}

func (n brokenSessionNode) IsPartner(signature.NodeID) bool    { return n.isUp() }
func (brokenSessionNode) IsFirstRelease(signature.NodeID) bool { return false }
func (brokenSessionNode) AskPulse(signature.NodeID, string)    {}
func (brokenSessionNode) PeerName(signature.NodeID) string     { return "b" }
func (brokenSessionNode) KnownName(signature.NodeID) string    { return "b" }

func newBrokenSession(gap time.Duration) (*brokenSession, *Units) {
	s := &brokenSession{peer: signature.Actor{Node: signature.NodeID{2}, Incarnation: 1}, gap: gap}
	s.Replica = replica.New(replica.Config{}, index.NewMemory(), replica.Start{Members: map[signature.NodeID]signature.VersionVector{s.peer.Node: {}}})
	tree := shell.NewTree(s, brokenSessionNode{brokenSession: s}, &config.Tree{Name: "w"}, slog.New(slog.DiscardHandler))
	return s, NewUnits(tree, nil, nil, nil)
}

// A session may time out just after a short outage has ended. The former holder must not pass for dead then.
func TestGatherAsksAgainInTheNextSession_I2(t *testing.T) {
	for gap, want := range map[time.Duration]uint64{500 * time.Millisecond: 7, time.Hour: 0} {
		synctest.Test(t, func(t *testing.T) {
			s, us := newBrokenSession(gap)
			k, _, err := us.gather(t.Context(), "c1", []signature.NodeID{s.peer.Node})
			if err != nil || k[s.peer] != want || time.Since(s.broke) > 2*time.Second {
				t.Errorf("with a gap of %v it knows %v after %v: %v", gap, k, time.Since(s.broke), err)
			}
		})
	}
}

// That may also happen just before the claim, and without the loss of a majority.
func TestClaimWaitsForTheNextSession_I2(t *testing.T) {
	for gap, back := range map[time.Duration]bool{500 * time.Millisecond: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			s, us := newBrokenSession(gap)
			s.broke = time.Now()
			if err := us.awaitReconnects(t.Context(), true); err != nil || s.isUp() != back || time.Since(s.broke) > 2*time.Second {
				t.Errorf("with a gap of %v it goes on after %v: %v", gap, time.Since(s.broke), err)
			}
		})
	}
}
