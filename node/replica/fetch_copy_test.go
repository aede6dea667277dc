package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// copying returns a bench that has begun to copy "disk" to "copy", beside a batch that applies an empty file.
func copying(t *testing.T) (*bench, FetchedItem) {
	b := holding(t, map[signature.Path]string{"disk": "large"})
	b.cfg.SlowCopy = 5
	b.receive(21, map[signature.Path]signature.Version{"copy": othersVersion(20, file("large", 0o644)), "small": othersVersion(21, file("", 0o644))})
	if len(b.apply) != 1 || b.apply[0].Path != "small" || b.fetch == nil || !b.fetch.From.IsZero() || b.fetch.Items[0].Local != "disk" {
		t.Fatalf("applied are %+v, fetched %+v", b.apply, b.fetch)
	}
	b.put("small", b.apply[0].Target, 100, 1)
	b.did(Done)
	return b, FetchedItem{FetchItem: b.fetch.Items[0], Outcome: Failed}
}

func TestLargeCopyHoldsUpNothing_I12(t *testing.T) {
	b, it := copying(t)
	it.Outcome = Got
	b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{it}})
	if len(b.apply) != 1 || b.apply[0].Source != FromStaging || b.Counters().ContentsReceived > 0 {
		t.Errorf("applied are %+v, with %+v", b.apply, b.Counters())
	}
}

// A copy that the disk refuses is tried again. If its source has changed, a peer is asked.
func TestFailedLargeCopy(t *testing.T) {
	for err, from := range map[error]signature.NodeID{nil: other.Node, errors.New("no room"): {}} {
		b, it := copying(t)
		first := b.fetch.Batch
		it.Err = err
		b.step(Fetched{Batch: first, Items: []FetchedItem{it}})
		b.wait(time.Minute)
		if b.fetch.Batch == first || b.fetch.From != from || len(b.apply) > 0 {
			t.Errorf("after %v comes %+v", err, b.fetch)
		}
	}
}

// While the first of a row of rotated logs is copied, the others wait, to be handed on in one batch.
func TestRotationWaitsForLargeCopy(t *testing.T) {
	b := holding(t, map[signature.Path]string{"log.1": "first", "log.2": "second"})
	b.step(Fetched{Batch: b.fetch.Batch}) // they were asked for before they were found
	b.cfg.SlowCopy = 5
	b.receive(21, map[signature.Path]signature.Version{"log.2": othersVersion(20, file("first", 0o644)), "log.3": othersVersion(21, file("second", 0o644))})
	if len(b.apply) > 0 || b.fetch == nil {
		t.Fatalf("applied are %+v, fetched %+v", b.apply, b.fetch)
	}
	b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got}}})
	if !slices.EqualFunc(b.apply, []Source{FromStaging, FromCopy}, func(t ApplyTask, s Source) bool { return t.Source == s }) {
		t.Errorf("applied are %+v", b.apply)
	}
}
