package node

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

const (
	maxRefused = 64
	refusedFor = 3 * time.Minute  // a node that keeps trying dials twice a minute
	strikeFor  = 15 * time.Minute // a node that broke the protocol is not dialled for up to 5 minutes
)

// refusals lists the nodes that this one has recently refused, or that refuse it. An entry expires
// unless the refusal repeats.
type refusals map[string]*refusal

type refusal struct {
	id          signature.NodeID // zero: it was not known yet
	name, addr  string
	reason      string
	kind        string
	first, last time.Time
	count       int64
}

// otherCluster is why a host is refused that gossips for another cluster.
type otherCluster string

func (o otherCluster) Error() string { return string(o) }

func (r *refusal) expired(now time.Time) bool {
	if r.kind == "" {
		return now.Sub(r.last) >= strikeFor
	}
	return now.Sub(r.last) >= refusedFor
}

// refusalKey groups refusals by node ID or, if that is unknown, by name and host. The port is no part
// of it, since it changes with every try.
func refusalKey(id signature.NodeID, name, addr string) string {
	if !id.IsZero() {
		return id.String()
	}
	return name + "\x00" + host(addr)
}

func (rs refusals) note(now time.Time, id signature.NodeID, name, addr string, why error) {
	key := refusalKey(id, name, addr)
	r := rs[key]
	if r == nil || r.expired(now) {
		if len(rs) >= maxRefused {
			oldest := slices.MinFunc(slices.Collect(maps.Keys(rs)), func(a, b string) int { return rs[a].last.Compare(rs[b].last) })
			delete(rs, oldest)
		}
		r = &refusal{id: id, name: name, first: now}
		rs[key] = r
	}
	r.addr, r.reason, r.kind, r.last = addr, why.Error(), refusalKind(why), now
	r.count++
}

// forgive drops the refusals of a node that is now admitted, and those of its host that have no ID:
// most likely they were the same node's.
func (rs refusals) forgive(id signature.NodeID, addr string) {
	maps.DeleteFunc(rs, func(_ string, r *refusal) bool {
		return r.id == id || r.id.IsZero() && host(r.addr) == host(addr)
	})
}

// freeName drops the refusals for using a name whose owner was just removed.
func (rs refusals) freeName(name string) {
	maps.DeleteFunc(rs, func(_ string, r *refusal) bool { return r.name == name && r.kind == control.RefusedOtherKey })
}

// list returns the refusals that have not expired.
func (rs refusals) list(now time.Time) (all []control.Refused) {
	maps.DeleteFunc(rs, func(_ string, r *refusal) bool { return r.expired(now) })
	for _, r := range rs {
		c := control.Refused{Name: r.name, Addr: r.addr, Kind: r.kind, Reason: r.reason, First: r.first, Since: r.last, Count: r.count}
		if !r.id.IsZero() {
			c.ID = r.id.String()
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b control.Refused) int { return strings.Compare(a.Addr+a.ID, b.Addr+b.ID) })
	return all
}

// refusalKind classifies the reasons for which status has advice. A peer that refuses us sends only a
// text, which is compared with the texts of our own errors.
func refusalKind(why error) string {
	var cluster otherCluster
	said := func(e error) bool { return strings.Contains(why.Error(), e.Error()) }
	switch refusesUs := errors.Is(why, session.ErrRefusesUs); {
	case errors.As(why, &cluster):
		return control.RefusedCluster
	case refusesUs && said(trust.ErrRemoved):
		return control.RefusesRemoved
	case refusesUs && said(trust.ErrOtherKey):
		return control.RefusesOtherKey
	case refusesUs && (said(trust.ErrStranger) || strings.Contains(why.Error(), "bad certificate")):
		return control.RefusesStranger
	case refusesUs:
		return control.RefusesUs
	case errors.Is(why, trust.ErrOtherKey):
		return control.RefusedOtherKey
	case errors.Is(why, trust.ErrRemoved):
		return control.RefusedRemoved
	case errors.Is(why, trust.ErrStranger):
		return control.RefusedStranger
	case errors.Is(why, errNotListed):
		return control.RefusedNotListed
	case errors.Is(why, session.ErrClone):
		return control.RefusedClone
	}
	return ""
}
