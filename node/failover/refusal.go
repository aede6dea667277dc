package failover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
)

// wouldHold is a dry run of a claim: the voters promise nothing.
func (l *Leases) wouldHold(ctx context.Context, us *Units, u unit.Name, alone bool) (r lease.Result, err error) {
	if !us.tree.Config().Lease {
		return r, l.errNoLeases(us)
	}
	key := us.leaseKey(u)
	p, err := l.query(ctx, key, alone)
	if err != nil {
		return r, err
	}
	r = l.outcome(us, p, alone)
	if held, err := l.Holds(ctx, us.tree.Name, u); err != nil || held || r.OK {
		return r, err
	}
	return r, l.refused(us.tree.Name, u, r)
}

// outcome returns the result that a claim would have had, including one without a majority.
func (l *Leases) outcome(us *Units, p *poll, alone bool) lease.Result {
	r := p.result(l.voters)
	if !r.OK && len(r.Refused) == 0 && p.answers[l.node.Name()].Yes { // see Holder.maySolo
		r.OK = alone || us.tree.Config().Alone == config.AloneClaim
		r.Alone = r.OK
	}
	return r
}

// mayInherit checks that this node would be granted a unit once from has released it. A handover asks
// before the freeze, since a failed claim would prolong that.
func (l *Leases) mayInherit(ctx context.Context, us *Units, u unit.Name, from signature.NodeID) error {
	if !us.tree.Config().Lease {
		return nil
	}
	for again := true; ; again = false {
		p, err := l.query(ctx, us.leaseKey(u), false)
		if err != nil {
			return err
		}
		p.freed(from)
		r := l.outcome(us, p, false)
		if r.OK {
			return nil
		}
		if !again || len(r.Unanswered) == 0 { // after a short outage, a question may be lost with a session that times out
			return fmt.Errorf("%s would not be granted the lease of %s yet, so nothing was touched: %s", l.node.Name(), u.Quote(), l.whyNoMajority(r))
		}
	}
}

func (l *Leases) errNoLeases(us *Units) error {
	return fmt.Errorf("%w: tree %s has no leases: set lease = true in its configuration, and voters, on all nodes", control.ErrRefused, us.tree.Name)
}

// refused explains a refused claim, with advice.
func (l *Leases) refused(tree string, u unit.Name, r lease.Result) error {
	others := false
	for _, a := range r.Refused {
		others = others || a.Why == lease.Held
	}
	need := lease.Majority(len(l.voters))
	err := fmt.Errorf("%w: %s of tree %s is not held here: %s", control.ErrRefused, u.Quote(), tree, l.whyNoMajority(r))
	if others || len(r.Unanswered) == 0 || len(l.voters)-len(r.Unanswered) >= need {
		return err
	}
	off := "is off for certain, or what it runs"
	if len(r.Unanswered) > 1 {
		off = "are off for certain, or what they run"
	}
	err = fmt.Errorf("%w. Only if %s %s is wanted twice: clsync units claim %s --alone", err, strings.Join(r.Unanswered, " and "), off, u.ShellWord())
	if len(l.voters) == 2 {
		err = fmt.Errorf("%w; alone = \"claim\" does so by itself; a third voter, also one without trees (observer = true), makes both unnecessary", err)
	}
	return err
}

// whyNoMajority says how many votes a claim needs, and why each voter did not give one.
func (l *Leases) whyNoMajority(r lease.Result) string {
	var why, changing []string
	for _, m := range slices.Sorted(maps.Keys(r.Refused)) {
		a := r.Refused[m]
		switch a.Why {
		case lease.Held:
			why = append(why, fmt.Sprintf("%s has granted it to %s, epoch %d, for %s more at the most unless it is renewed", m, l.node.KnownName(a.Holder), a.Epoch, seconds(a.Left)))
		case lease.NoMemory:
			why = append(why, fmt.Sprintf("%s is new, or has lost its disk: it votes %s after its start, once it has learned from a majority of the others", m, l.ttl))
		case lease.OtherList:
			why = append(why, m+" counts other voters: make voters = [...] the same on all nodes")
		case lease.Changing:
			changing = append(changing, m)
		case lease.TooLong:
			why = append(why, m+" has a shorter lease_ttl: make it the same on all nodes")
		case lease.NoVote:
			why = append(why, m+" does not vote: its configuration does not name it in voters")
		case lease.Full:
			why = append(why, fmt.Sprintf("%s has granted %d other units, or has just started and assumes so: try again in %s, or yield one", m, lease.MaxGrants, l.ttl))
		case lease.Older:
			why = append(why, fmt.Sprintf("another claim, with epoch %d, was faster at %s: try again", a.Epoch, m))
		}
	}
	if len(changing) > 0 {
		why = append(why, fmt.Sprintf("there is a new list of voters on %s: nothing is granted to another node until %s after a majority of the old list has it too", strings.Join(changing, " and "), l.ttl))
	}
	if len(r.Unanswered) > 0 {
		why = append(why, "no answer from "+strings.Join(r.Unanswered, ", "))
	}
	l.mu.Lock()
	if l.writeErr != nil {
		why = append(why, fmt.Sprintf("%s needs room or a mended disk: %v", l.node.Name(), l.writeErr))
	}
	l.mu.Unlock()
	return fmt.Sprintf("it takes %d of the %d voters (%s); %s", lease.Majority(len(l.voters)), len(l.voters), strings.Join(l.voters, ", "),
		cmp.Or(strings.Join(why, "; "), "what ran in it is being stopped: its lease was lost"))
}

func seconds(d time.Duration) string { return d.Round(100 * time.Millisecond).String() }
