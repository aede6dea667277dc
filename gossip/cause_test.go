package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/gossip/why"
)

// TestSeedsSayWhy has a node with seeds of every kind that cannot be joined, and real
// members behind them: memberlist tells most causes by text alone.
func TestSeedsSayWhy(t *testing.T) {
	plain := start(t, config(1))
	cfg := config(2)
	cfg.Keys = [][]byte{key(9)}
	otherKey := start(t, cfg)
	closed, err := net.Listen("tcp", "127.0.0.9:0")
	if err != nil {
		t.Fatal(err)
	}
	nobody := closed.Addr().String()
	closed.Close()

	cfg = config(4)
	cfg.Seeds = []string{"nowhere.invalid:7", nobody, otherKey.Addr().String()}
	alone, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	alone.seek.lookup = func(context.Context, string) ([]netip.Addr, error) {
		return nil, &net.DNSError{Err: "no such host", IsNotFound: true}
	}
	lonely := run(t, alone)

	// Of a cluster of another name each learns from what the other says: one closes at once.
	cfg = config(5)
	cfg.Cluster, cfg.Seeds = "other", seeds(plain)
	other := start(t, cfg)
	if err := plain.SetSeeds(seeds(other)); err != nil {
		t.Fatal(err)
	}

	causes := func(r *running, want map[string]why.Cause) func() bool {
		return func() bool {
			for _, s := range r.Seeds() {
				if s.Cause != want[s.Addr] || s.Text == "" || s.Since.IsZero() {
					return false
				}
			}
			return len(r.Seeds()) == len(want)
		}
	}
	lonely.until("each seed has its cause", causes(lonely, map[string]why.Cause{
		"nowhere.invalid:7": why.NoSuchHost, nobody: why.Refuses, otherKey.Addr().String(): why.OtherKey,
	}))
	otherKey.until("it is told of who has another key", otherKey.saw(func(ev Event) bool { return ev == Stranger{Addr: "127.0.0.5"} }))
	for r, of := range map[*running]string{plain: "other", other: "test"} {
		r.until("the name of the other cluster", func() bool {
			s := r.Seeds()[0]
			return s.Cause == why.OtherCluster && s.Text == "is of cluster "+of
		})
	}

	// What is over is forgotten.
	if err := lonely.SetSeeds(seeds(plain)); err != nil {
		t.Fatal(err)
	}
	lonely.until("the seed is joined", func() bool {
		s := lonely.Seeds()
		return len(lonely.Members()) == 1 && len(s) == 1 && s[0].Cause == ""
	})
}

// A dead host on the same network does not answer, or has no route, as ARP gives up or tries again.
func TestDeadSeedIsLoggedOnceForEachCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := newSeeker(nil, LAN.pace(), slog.New(slog.NewTextHandler(&log, nil)))
		seed := &target{seed: "server1"}
		for range 10 {
			for _, said := range []string{"i/o timeout", "no route to host"} {
				s.note(seed, "", nil, errors.New(said))
				time.Sleep(s.pace.retryMax) // in virtual time, until the next try
			}
		}
		if strings.Count(log.String(), "\n") != 2 {
			t.Error(log.String())
		}
	})
}
