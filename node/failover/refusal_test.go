package failover

import (
	"testing"
	"testing/synctest"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
)

// A forgetfulLink loses the first questions to the voter b, which says yes to the others.
type forgetfulLink struct {
	loneNode
	leases *Leases
	lost   int
}

func (n *forgetfulLink) Voter(name string) (signature.NodeID, bool) {
	if n.lost--; n.lost < 0 {
		n.leases.polled(n.leases.lastPoll, name, lease.Answer{Yes: true})
	}
	return signature.NodeID{}, false
}

func TestHeirAsksASilentVoterOnceMore(t *testing.T) {
	for lost, want := range []bool{true, true, false} {
		synctest.Test(t, func(t *testing.T) {
			l := loneLeases(t, "a", "b")
			l.node = &forgetfulLink{leases: l, lost: lost}
			us := NewUnits(new(shelltest.Loop).Tree(&config.Tree{Name: "w", Lease: true}), nil, l, nil)
			if err := l.mayInherit(t.Context(), us, "c1", signature.NodeID{2}); (err == nil) != want {
				t.Errorf("with %d lost questions: %v", lost, err)
			}
		})
	}
}
