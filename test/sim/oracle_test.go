package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/clsync/clsync/signature"
)

// TestRestsOnceAllShowWhatIsThere: of two versions one is nowhere, since its author has lost its
// index and a user has replaced it. There is no verdict; but a node whose disk was full asks
// again for the other, however late (seed 9793958689963511839).
func TestRestsOnceAllShowWhatIsThere(t *testing.T) {
	for schedule := range uint64(schedules) {
		if s := refusedOnce(schedule); s.failure != "" {
			t.Fatalf("schedule %d: %s", schedule, s.failure)
		}
	}
}

func refusedOnce(schedule uint64) (s *sim) {
	rng := rand.New(rand.NewPCG(schedule, 5))
	s = newSim(history{nodes: 2, faults: lostMemory}, rng, nil)
	defer s.caught()
	s.calm, s.asTold = true, true
	until := func(is func() bool) {
		for !is() {
			if !s.one(rng) || s.steps > maxSteps {
				s.fail("goes on otherwise: %s", s.busy())
			}
		}
	}
	author, other := s.nodes[0], s.nodes[1]
	other.full = true
	s.write(author, "a", "old")
	until(func() bool { return len(other.core.Stuck()) > 0 })
	author.crash()
	s.write(author, "a", "new")
	author.forget(nil)
	author.start()
	s.connect(0, 1)
	other.full = false
	until(s.resting)
	if at := other.disk.names["a"]; at == nil || at.content != "new" {
		s.fail("at rest without what is there\n%s", s.records())
	}
	return s
}

// A lesser version needs a verdict only if it has a content or folder metadata that no greater one
// has (seed 9362998616004471625).
func TestUndecided(t *testing.T) {
	version := func(content string, mode uint32) signature.Version {
		return signature.Version{Sig: signature.Signature{Type: signature.File, Hash: hashOf(content),
			FormerFolder: signature.FormerFolder{Set: mode != 0, Metadata: signature.Metadata{Mode: mode}}}}
	}
	for _, tt := range []struct {
		versions []signature.Version // the greatest first
		want     bool
	}{
		{nil, false},
		{[]signature.Version{version("x", 0o755)}, false},
		{[]signature.Version{version("x", 0o755), version("x", 0)}, false},
		{[]signature.Version{version("x", 0), version("x", 0o755)}, true},
		{[]signature.Version{version("x", 0o755), version("x", 0o755)}, false},
		{[]signature.Version{version("x", 0o755), version("x", 0o700)}, true},
		{[]signature.Version{version("x", 0), version("y", 0)}, true},
	} {
		if got := undecided(signature.Record{Path: "a", Versions: tt.versions}); got != tt.want {
			t.Errorf("of %d versions, %v: undecided %v", len(tt.versions), tt.versions, got)
		}
	}
}
