package failover

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// An askingNode notes the voters that it looks up. None is connected.
type askingNode struct {
	loneNode
	config config.Config
	asked  []string
}

func (n *askingNode) Config() *config.Config { return &n.config }

func (n *askingNode) Voter(name string) (signature.NodeID, bool) {
	n.asked = append(n.asked, name)
	return signature.NodeID{}, false
}

// A holder has died and is back. Its vote may be all that keeps its successor's unit running.
func TestFormerHolderVotesOnceItsTermHasEnded_I9(t *testing.T) {
	t.Run("as noted", func(t *testing.T) { formerHolderVotes(t, 1) })
	t.Run("it died while it got a new epoch", func(t *testing.T) { formerHolderVotes(t, 2) })
}

func formerHolderVotes(t *testing.T, granted uint64) {
	u, members, ttl := lease.Unit{Tree: "lxc", Name: "c1"}, []string{"a", "b", "c"}, time.Minute
	node := &askingNode{config: config.Config{RunDir: t.TempDir()}}
	l := &Leases{
		node: node, log: slog.New(slog.DiscardHandler), path: filepath.Join(t.TempDir(), "leases.json"), voters: members, ttl: ttl,
		unwritten: map[lease.Unit]bool{}, views: map[lease.Unit]leaseView{}, units: map[lease.Unit]*unitLease{u: {saved: true, term: savedTerm{epoch: 1}}},
	}
	l.voter = lease.NewVoter(clock.SinceBoot(), lease.VoterConfig{Self: node.ID(), Name: "a", Members: members, TTL: ttl},
		lease.Memory{Known: true, Members: members, Grants: map[lease.Unit]lease.Grant{u: {Epoch: granted, Holder: node.ID(), TTL: ttl}}})
	renews := func() (yes bool) {
		l.vote(clock.SinceBoot(), signature.NodeID{2}, lease.Ask{Verb: lease.Claim, Unit: u, Epoch: granted + 1, TTL: ttl, Members: members}, func(a lease.Answer) { yes = a.Yes })
		l.commit()
		return yes
	}
	if renews() {
		t.Fatal("it votes for another node while its own workload may run")
	}
	l.yield(t.Context(), u, signature.NodeID{})
	if l.commit(); !renews() {
		t.Error("it still refuses")
	}
	if len(node.asked) > 0 {
		t.Errorf("%v were told, so a standby could take a unit that is only being restarted", node.asked)
	}
}

// The other two voters gave this node the unit, while its own still had the holder before. Then it died.
func TestFormerHolderForgetsItsPredecessor_I9(t *testing.T) {
	u, members, ttl := lease.Unit{Tree: "lxc", Name: "c1"}, []string{"a", "b", "c"}, time.Minute
	for name, tt := range map[string]struct {
		term  savedTerm
		votes bool
	}{
		"a later term":        {savedTerm{epoch: 6}, true},
		"an earlier term":     {savedTerm{epoch: 4}, false},
		"a later term, alone": {savedTerm{epoch: 6, alone: true}, false},
	} {
		node, log := &askingNode{config: config.Config{RunDir: t.TempDir(), StateDir: t.TempDir(), Voters: members, LeaseTTL: config.Duration(ttl)}}, slog.New(slog.DiscardHandler)
		before := &Leases{log: log, path: filepath.Join(node.config.StateDir, "leases.json"), units: map[lease.Unit]*unitLease{u: {saved: true, term: tt.term}},
			voter: lease.NewVoter(0, lease.VoterConfig{Name: "a", Members: members},
				lease.Memory{Known: true, Members: members, Grants: map[lease.Unit]lease.Grant{u: {Epoch: 5, Holder: signature.NodeID{2}, TTL: ttl}}})}
		if err := before.write(); err != nil {
			t.Fatal(err)
		}
		l, err := NewLeases(node, &node.config, log)
		if err != nil {
			t.Fatal(err)
		}
		got, _ := l.voter.Answer(clock.SinceBoot(), signature.NodeID{3}, lease.Ask{Verb: lease.Claim, Unit: u, Epoch: 7, TTL: ttl, Members: members})
		if got.Yes != tt.votes {
			t.Errorf("with %s it answers its successor %+v", name, got)
		}
	}
}
