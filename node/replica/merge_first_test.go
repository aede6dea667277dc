package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

func TestFirstMergeIsCountedInEitherOrder(t *testing.T) {
	for _, scanFirst := range []bool{true, false} {
		b := newBench(t)
		b.Core.inspector.firstScan.running = true
		b.wait(time.Second)
		paths := []signature.Path{"here", "here2", "differs", "equal"}
		for i, p := range paths {
			b.put(p, file(string(p), 0o644), uint64(7+i), 1)
		}
		if scanFirst {
			b.step(Hinted{Paths: paths})
		}
		b.receive(3, map[signature.Path]signature.Version{
			"there": othersVersion(1, symlink("x")), "differs": othersVersion(2, file("other", 0o644)), "equal": othersVersion(3, file("equal", 0o600)),
		})
		b.step(Hinted{Paths: paths})
		if got := b.FirstMerge(); got != (FirstMerge{Met: got.Met, OnlyHere: 2, OnlyThere: 1, Different: 1, Equal: 1}) {
			t.Errorf("scan first: %v: %+v", scanFirst, got)
		}
	}
}

func TestFirstMergeIsCountedByTheNewcomer(t *testing.T) {
	first := signature.Actor{Node: signature.NodeID{1}, Incarnation: signature.NewIncarnation(epoch, 0)}
	newcomer := signature.Actor{Node: signature.NodeID{2}, Incarnation: signature.NewIncarnation(epoch.Add(time.Minute), 0)}
	for _, self := range []signature.Actor{first, newcomer} {
		f := firstMerge{counting: true}
		if f.met(epoch, self, signature.VersionVector{first: 1, newcomer: 1}); f.Met.IsZero() != (self == first) {
			t.Errorf("%v: %+v", self, f)
		}
	}
}
