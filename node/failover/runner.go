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
	if err := us.tree.AwaitOpen(ctx, id); err != nil { // a workload goes on when its tree fails
		return false, us.errMayRun(u, id, err)
	}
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

// Runner returns a peer that says that it runs a unit; zero: all say that they do not. They are asked together, so
// that a silent one does not delay the yes of another.
func (us *Units) Runner(ctx context.Context, u unit.Name) (signature.NodeID, error) {
	peers, err := us.tree.ConnectedPeers(ctx)
	if err != nil {
		return signature.NodeID{}, err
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
