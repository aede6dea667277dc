package failover

import (
	"log/slog"
	"testing"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Between a grant and its commit other steps run. None may make the unit pass for held too early, or after it was let go.
func TestGrantCountsOnlyWithItsCommit_I9(t *testing.T) {
	u, now := lease.Unit{Tree: "lxc", Name: "c1"}, clock.SinceBoot()
	h := lease.NewHolder(lease.Config{Name: "a", Members: []string{"a"}, TTL: time.Minute}, u)
	fx := h.Claim(now, false)
	for len(fx.Asks) > 0 {
		fx = h.Answered(now, "a", fx.Asks[0].Round, lease.Answer{Yes: true})
	}
	s := &unitLease{holder: h, entering: &pendingClaim{}}
	l := &Leases{node: loneNode{}, log: slog.New(slog.DiscardHandler), units: map[lease.Unit]*unitLease{u: s}, views: map[lease.Unit]leaseView{}}
	defer l.background.Wait()

	s.noteTerm() // as enter does before the write, which may still fail
	if l.publish(t.Context(), u); l.views[u].held {
		t.Error("held before its term is saved")
	}

	result := make(chan lease.Result, 1)
	h.Yield(now, signature.NodeID{})
	if l.answerClaims(u, h, *fx.Result, []chan lease.Result{result}); !fx.Result.OK || (<-result).OK {
		t.Error("a claim has succeeded although the lease was let go")
	}
}
