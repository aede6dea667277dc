package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/clsync/clsync/gossip/why"
	"github.com/clsync/clsync/signature/clock"
)

// A Seed is a configured address, with the result of the last attempt to join there.
type Seed struct {
	Addr  string
	Cause why.Cause // empty: it was joined, is this node itself, or was not tried to the end yet
	Text  string    // the cause for people, worded to follow the address
	Since time.Time // the first failure since the last success
	Hosts []string  // the addresses that its name resolves to, without port
}

// Seeds returns the configured seeds.
func (c *Cluster) Seeds() []Seed { return c.seek.seeds() }

func (s *seeker) seeds() []Seed {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []Seed
	for _, t := range s.targets {
		if t.seed == "" {
			continue
		}
		out := Seed{Addr: t.seed}
		for _, a := range t.addrs {
			out.Hosts = append(out.Hosts, a.Addr().String())
		}
		switch {
		case !t.tried: // a name server that does not answer delays the first result
			out.Cause, out.Text = why.Silent, "has not answered yet"
		case t.why != nil && !s.satisfied(t):
			out.Cause, out.Text, out.Since = t.why.cause, t.why.Error(), t.failing
		}
		all = append(all, out)
	}
	slices.SortFunc(all, func(a, b Seed) int { return strings.Compare(a.Addr, b.Addr) })
	return all
}

// A failure is an error of which the cause is known.
type failure struct {
	cause why.Cause
	text  string
	err   error
}

func (f *failure) Error() string { return f.text }
func (f *failure) Unwrap() error { return f.err }

// explain classifies the error of a join. memberlist gives causes only as text, and does
// not say which side closed a stream.
func (s *seeker) explain(addrs []netip.AddrPort, err error) *failure {
	say := func(c why.Cause, format string, args ...any) *failure {
		return &failure{c, fmt.Sprintf(format, args...), err}
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		if dns.IsNotFound {
			return say(why.NoSuchHost, "no such host")
		}
		return say(why.NoSuchHost, "no such host as far as DNS answers (%s)", dns.Err)
	}
	said := err.Error()
	has := func(any ...string) bool {
		return slices.ContainsFunc(any, func(part string) bool { return strings.Contains(said, part) })
	}
	switch {
	case has("connection refused"):
		return say(why.Refuses, "refuses the connection")
	case has("i/o timeout", context.DeadlineExceeded.Error()):
		return say(why.Silent, "does not answer")
	case has("no route to host", "network is unreachable"):
		return say(why.NoRoute, "cannot be reached from here")
	case has(undecipherable):
		return say(why.OtherKey, "has another cluster key")
	case has("EOF", "connection reset", "broken pipe", "not encrypted"):
		for _, a := range addrs {
			if name := s.strangers.of(a.Addr()); name != "" {
				return say(why.OtherCluster, "is of cluster %s", name)
			}
			if a.Port() == s.sessionPort && a.Port() != s.port {
				return say(why.NoGossip, "is the port for files; seeds name the one for gossip, %d, or none", s.port)
			}
		}
		return say(why.OtherCluster, "is of another cluster, or no clsync gossips there")
	}
	if _, last, ok := strings.Cut(said, "failed to join "); ok {
		_, said, _ = strings.Cut(last, ": ")
	}
	return say(why.Unclear, "%s", strings.TrimSpace(said))
}

// undecipherable is how memberlist says that a sender has another key.
const undecipherable = "no installed keys could decrypt the message"

var (
	fromAddr   = regexp.MustCompile(`from=(\S+)$`)
	otherLabel = regexp.MustCompile(`^discarding \w+ with unacceptable label "` + labelPrefix + `(.+)": from=`)
)

// readStranger parses a memberlist log line about gossip that it rejected. It returns the
// host and its cluster's name, which is empty if the host only has another key.
func readStranger(said string) (at netip.Addr, cluster string, ok bool) {
	from := fromAddr.FindStringSubmatch(said)
	if from == nil {
		return at, "", false
	}
	ap, err := netip.ParseAddrPort(from[1])
	if err != nil {
		return at, "", false
	}
	if m := otherLabel.FindStringSubmatch(said); m != nil {
		return ap.Addr().Unmap(), m[1], true
	}
	return ap.Addr().Unmap(), "", strings.Contains(said, undecipherable)
}

const (
	maxStrangers  = 64
	strangerFor   = 2 * time.Minute  // a seed is tried twice a minute at the least
	strangerEvery = 10 * time.Second // at most one event per host in this time
)

// strangers are the hosts whose gossip was rejected recently.
type strangers struct {
	mu   sync.Mutex
	last map[Stranger]time.Time // when it was last reported
	seen map[netip.Addr]named   // of other clusters
}

type named struct {
	cluster string
	at      time.Time
}

// note remembers a stranger and tells whether to report it.
func (s *strangers) note(at netip.Addr, cluster string) (Stranger, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, who := clock.Now(), Stranger{Addr: at.String(), Cluster: cluster}
	if s.last == nil {
		s.last, s.seen = map[Stranger]time.Time{}, map[netip.Addr]named{}
	}
	for k, t := range s.last {
		if now.Sub(t) >= strangerFor {
			delete(s.last, k)
		}
	}
	for a, n := range s.seen {
		if now.Sub(n.at) >= strangerFor {
			delete(s.seen, a)
		}
	}
	if cluster != "" && (len(s.seen) < maxStrangers || s.seen[at].cluster != "") {
		s.seen[at] = named{cluster, now}
	}
	if t, known := s.last[who]; known && now.Sub(t) < strangerEvery || !known && len(s.last) >= maxStrangers {
		return who, false
	}
	s.last[who] = now
	return who, true
}

// of returns the name of a host's cluster, if the host was heard recently.
func (s *strangers) of(at netip.Addr) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.seen[at]; clock.Now().Sub(n.at) < strangerFor {
		return n.cluster
	}
	return ""
}
