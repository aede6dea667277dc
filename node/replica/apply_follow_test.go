package replica

import (
	"fmt"
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

// manyInFolder returns a core that has planned the first batch of a new folder with n fifos. They are links of
// one, if linked.
func manyInFolder(n uint64, linked bool) (*Core, Effects) {
	c := connectedCore(0)
	is := map[signature.Path]signature.Version{"d": othersVersion(1, signature.Signature{Type: signature.Folder})}
	for i := range n {
		sig := signature.Signature{Type: signature.Fifo}
		if linked && i > 0 {
			sig.Group = signature.Dot{Actor: other, Seq: 2}
		}
		is[signature.Path(fmt.Sprintf("d/%05d", i))] = othersVersion(i+2, sig)
	}
	return c, c.Step(epoch, changesetOf(n+1, is))
}

func TestOneBatchFollowsTheRunningOne(t *testing.T) {
	c, first := manyInFolder(3*applyBatch, false)
	second := c.Step(epoch, Tick{})
	if len(second.Apply) != applyBatch || len(second.Journal) != applyBatch || !second.Save {
		t.Fatalf("%d tasks follow, with %d journal entries", len(second.Apply), len(second.Journal))
	}
	if last, next := first.Apply[len(first.Apply)-1].Path, second.Apply[0].Path; next <= last {
		t.Errorf("%s follows %s", next, last)
	}
	if fx := c.Step(epoch, Tick{}); len(fx.Apply) > 0 {
		t.Errorf("a third batch of %d is under way", len(fx.Apply))
	}
	c.Step(epoch, perfect(first, epoch, new(uint64))[0])
	done, waits := first.Apply[1].Path, second.Apply[0].Path
	fx := c.Step(epoch, Hinted{Paths: []signature.Path{done, waits}})
	if len(fx.Inspect) != 1 || fx.Inspect[0].Path != done {
		t.Errorf("inspects %+v, and not just %s", fx.Inspect, done)
	}
}

func TestNoBatchFollowsHardLinks_I3(t *testing.T) {
	c, first := manyInFolder(2*applyBatch, true)
	if fx := c.Step(epoch, Tick{}); len(first.Apply) == 0 || len(fx.Apply) > 0 {
		t.Errorf("%d tasks follow %d", len(fx.Apply), len(first.Apply))
	}
}

// A swap or a point gets its turn only while no batch is under way.
func TestBatchesLetTheDiskComeToRest_I12(t *testing.T) {
	const n = (2*maxFollowers + 4) * applyBatch
	c, fx := manyInFolder(n, false)
	var ino uint64
	followers, most := 0, 0
	for underWay := []Effects{fx}; len(underWay) > 0; {
		if fx = c.Step(epoch, Tick{}); len(fx.Apply) == 0 {
			fx = c.Step(epoch, perfect(Effects{Apply: underWay[0].Apply}, epoch, &ino)[0])
			underWay = slices.Delete(underWay, 0, 1)
		}
		if len(underWay) == 0 {
			followers = -1
		}
		if len(fx.Apply) > 0 {
			underWay, followers = append(underWay, fx), followers+1
		}
		most = max(most, followers)
	}
	if left := c.State().Pending; most != maxFollowers || left > 0 {
		t.Errorf("%d batches have followed in a row, %d paths are left", most, left)
	}
}
