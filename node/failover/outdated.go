package failover

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A claim may do without the changes of a node that has failed. Those of a sound one it must not displace: a standby
// with a full disk would set a container back that was only being restarted.

// outdatedFor is how long after such a refusal claims check again before they take the lease. Otherwise one that
// keeps trying would keep the lease from the node that has the changes.
const outdatedFor = time.Minute

// outdatedUnits has the time since boot of each unit's last refusal.
type outdatedUnits struct {
	mu      sync.Mutex
	refused map[unit.Name]time.Duration
}

func (o *outdatedUnits) has(u unit.Name) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := clock.SinceBoot()
	maps.DeleteFunc(o.refused, func(_ unit.Name, at time.Duration) bool { return now-at > outdatedFor })
	_, is := o.refused[u]
	return is
}

func (o *outdatedUnits) set(u unit.Name, is bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if delete(o.refused, u); is {
		o.refused[u] = clock.SinceBoot()
	}
}

// refuseIfOutdated fails if the unit lacks changes of one of these peers.
func (us *Units) refuseIfOutdated(ctx context.Context, u unit.Name, sound []signature.NodeID) error {
	var by signature.NodeID
	var why string
	if err := us.tree.Call(ctx, func() { by, why = us.tree.Core().Outdated(string(u), sound) }); err != nil {
		return err
	}
	again := us.outdated.has(u)
	if us.outdated.set(u, why != ""); why == "" {
		return nil
	}
	peer := us.tree.Node.KnownName(by)
	if !again { // a claim with --wait prints nothing
		us.tree.Log.Warn("a claim is refused, since this copy is outdated", "unit", u.Quote(), "peer", peer, "why", why)
	}
	return fmt.Errorf("%w: %s is newer on %s: %s. Start it there, or mend that. To start from the older state: clsync units claim %s --outdated",
		control.ErrRefused, u.Quote(), peer, why, u.ShellWord())
}
