package failover

import (
	"context"
	"fmt"
	"maps"
	"slices"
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

// A newerCopy is the node for whose sake a claim was refused.
type newerCopy struct {
	on    signature.NodeID
	sound time.Duration // when it last was, since boot
}

// outdatedUnits are those whose last claim was refused for that.
type outdatedUnits struct {
	mu      sync.Mutex
	refused map[unit.Name]newerCopy
}

func (o *outdatedUnits) get(u unit.Name) (newerCopy, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := clock.SinceBoot()
	maps.DeleteFunc(o.refused, func(_ unit.Name, c newerCopy) bool { return now-c.sound > outdatedFor })
	c, is := o.refused[u]
	return c, is
}

// set notes the sound node that has a newer copy, or with zero that there is none.
func (o *outdatedUnits) set(u unit.Name, on signature.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if delete(o.refused, u); !on.IsZero() {
		o.refused[u] = newerCopy{on, clock.SinceBoot()}
	}
}

// refuseIfOutdated fails if the unit lacks changes of one of these peers.
func (us *Units) refuseIfOutdated(ctx context.Context, u unit.Name, sound []signature.NodeID) error {
	counted := sound
	last, again := us.outdated.get(u)
	if again && clock.SinceBoot()-last.sound < us.Leases.ttl { // like a holder, it may restart
		counted = append(slices.Clone(sound), last.on)
	}
	var by signature.NodeID
	var why string
	if err := us.tree.Call(ctx, func() { by, why = us.tree.Core().Outdated(string(u), counted) }); err != nil {
		return err
	}
	if why == "" || slices.Contains(sound, by) {
		us.outdated.set(u, by)
	}
	if why == "" {
		return nil
	}
	peer := us.tree.Node.KnownName(by)
	if !again { // a claim with --wait prints nothing
		us.tree.Log.Warn("a claim is refused, since this copy is outdated", "unit", u.Quote(), "peer", peer, "why", why)
	}
	return fmt.Errorf("%w: %s is newer on %s: %s. Start it there, or mend that. To start from the older state: clsync units claim %s --outdated",
		control.ErrRefused, u.Quote(), peer, why, u.ShellWord())
}
