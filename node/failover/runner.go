package failover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// ErrMayRun says that a connected peer could not tell whether it runs a unit.
var ErrMayRun = errors.New("may run")

// runsTimeout is how long a peer's hook running may take. A busy server needs seconds.
const runsTimeout = 30 * time.Second

// RunsOn asks a peer whether it runs a unit. An error means that this is not known.
func (us *Units) RunsOn(ctx context.Context, u unit.Name, id signature.NodeID) (bool, error) {
	r, err := us.tree.Ask(ctx, id, message.Ask{Verb: message.Runs, Unit: string(u), Timeout: runsTimeout})
	if err == nil && !r.Yes && r.Text != ErrNotRunning.Error() && !strings.HasPrefix(r.Text, us.tree.Node.KnownName(id)+message.HasNoUnit) {
		err = errors.New(r.Text)
	}
	if err != nil {
		return false, us.errMayRun(u, id, err)
	}
	return r.Yes, nil
}

func (us *Units) errMayRun(u unit.Name, on signature.NodeID, why error) error {
	return fmt.Errorf("%s %w on %s, which cannot tell: %w. Look at clsync status there", u.Quote(), ErrMayRun, us.tree.Node.KnownName(on), why)
}

// connected returns the connected nodes that have the tree: those that can be asked, and those on which it has not started.
func (us *Units) connected(ctx context.Context) (open, unstarted []signature.NodeID, err error) {
	if err := us.AwaitHeads(ctx); err != nil {
		return nil, nil, err
	}
	var o, m []signature.NodeID // a call that was given up may still write to them
	if err := us.tree.Call(ctx, func() {
		members := us.tree.Core().Members()
		for id, p := range us.tree.Peers() {
			if _, member := members[id]; p.Open {
				o = append(o, id)
			} else if p.Connected && member {
				m = append(m, id)
			}
		}
	}); err != nil {
		return nil, nil, err
	}
	return o, m, nil
}

// Runner returns a peer that says that it runs a unit; zero: all say that they do not. They are asked together, so
// that a silent one does not delay the yes of another.
func (us *Units) Runner(ctx context.Context, u unit.Name) (signature.NodeID, error) {
	peers, unstarted, err := us.connected(ctx)
	if err != nil {
		return signature.NodeID{}, err
	}
	if len(unstarted) > 0 { // a workload goes on when its tree fails
		err = us.errMayRun(u, unstarted[0], errors.New("the tree has not started there"))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		from signature.NodeID
		runs bool
		err  error
	}
	answers := make(chan answer, len(peers))
	for _, id := range peers {
		go func() {
			runs, err := us.RunsOn(ctx, u, id)
			answers <- answer{id, runs, err}
		}()
	}
	for range peers {
		if a := <-answers; a.runs {
			return a.from, nil
		} else if a.err != nil {
			err = a.err
		}
	}
	return signature.NodeID{}, err
}

// RunsElsewhere returns the error for a command that must be given where the unit runs, naming that node.
func (us *Units) RunsElsewhere(ctx context.Context, u unit.Name, verb string) error {
	id, err := us.Runner(ctx, u)
	if err != nil {
		return err
	}
	if !id.IsZero() {
		return fmt.Errorf("%s does not run on %s, but on %s. There: clsync units %s", u.Quote(), us.tree.Node.Name(), us.tree.Node.PeerName(id), verb)
	}
	return fmt.Errorf("%s runs neither on %s nor on a node that is connected. Start it where it is to run", u.Quote(), us.tree.Node.Name())
}
