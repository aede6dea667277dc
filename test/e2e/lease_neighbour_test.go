package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// Two units run on any of the servers, so a standby of one may be the holder of the other. What is done to a server for
// the sake of one must cost the other nothing that it has written.
func TestRandomNeighbours_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorWithDisks(t, seed, "")
		both := []*operator{o, o.addNeighbour("c2")}
		o.equal, o.neighbour.equal = seed%3 > 0, seed%3 > 0 // as containers of one distribution have
		for range 16 {
			o := pick(o.rnd, both)
			o.neighbour.states = append(o.neighbour.states, o.neighbour.transact(o.neighbour.holder)) // a start is noticed by its first change
			o.neighbour.checkpoint()
			o.neighbour.work()
			o.work()
			pick(o.rnd, append(o.commonSteps(), o.powerSteps()...))()
			o.neighbour.resume()
		}
		for _, o := range both {
			o.stop()
		}
		o.WaitIdentical(wait)
		for _, o := range both {
			o.expectLatest(o.holder)
		}
	})
}

// addNeighbour makes a second unit and starts it. The hooks keep its notes in a folder of its own.
func (o *operator) addNeighbour(name string) *operator {
	l := *o.leased
	l.name, l.dir, l.state = name, name, o.state+name
	must(o.t, os.Mkdir(l.state, 0o700))
	hooks, err := filepath.Glob(filepath.Join(o.state, "..", "hooks", "*"))
	must(o.t, err)
	for _, h := range hooks {
		must(o.t, os.WriteFile(h+".new", []byte(strings.ReplaceAll(read(o.t, h), o.state, o.state+"${CLSYNC_UNIT#c1}")), 0o755))
		must(o.t, os.Rename(h+".new", h))
	}
	o.neighbour = &operator{workload: &workload{leased: &l, rnd: o.rnd}, servers: o.servers, neighbour: o}
	l.begin(o.servers...)
	o.neighbour.states = []compare.Tree{o.neighbour.scan(o.servers[0])}
	o.neighbour.start(o.servers[1])
	return o.neighbour
}

// hasFreshLease reports whether a node has just renewed the lease, so that it is not about to end the unit.
func (o *operator) hasFreshLease(n *cluster.Node) bool {
	s := o.lease(n)
	return s.Here && s.Left > operatorTTL.Seconds()*2/3
}

// resume starts the unit again if it has ended with its server or its lease.
func (o *operator) resume() {
	o.WaitConnected(wait)
	ended := false
	o.Until(o.name+" has its lease or has ended", wait, func() string {
		if ended = o.noted(o.holder, "runs").IsZero(); ended || o.hasFreshLease(o.holder) {
			return ""
		}
		return "neither"
	})
	if ended {
		o.start(pick(o.rnd, o.servers))
	}
	o.expectLatest(o.holder)
}
