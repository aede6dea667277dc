package point

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

func TestPaceKeepsItsShare(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var p Pace
		const began = time.Hour
		for at, frozenFor := began, time.Duration(0); at < 3*began; {
			if frozenFor*share > at-began {
				t.Fatalf("seed %d: frozen for %v of %v", seed, frozenFor, at-began)
			}
			d := time.Duration(rng.ExpFloat64() * float64(time.Second) / 2)
			p.Froze(at, d)
			at, frozenFor = max(at+d, []time.Duration{p.Earliest(), p.Due(30 * time.Second)}[rng.IntN(2)]), frozenFor+d
		}
	}
}

func TestOneSlowPointStretchesNothing(t *testing.T) {
	const wanted = 30 * time.Second
	var p Pace
	for range 10 {
		p.Froze(p.Due(wanted), 100*time.Millisecond)
	}
	if p.Froze(p.Due(wanted), 2*time.Second); p.Interval(wanted) != wanted {
		t.Errorf("after one slow point: %v", p.Interval(wanted))
	}
	for range 10 {
		p.Froze(p.Due(wanted), 2*time.Second)
	}
	if p.Interval(wanted) != 100*time.Second {
		t.Errorf("after many: %v", p.Interval(wanted))
	}
}

func TestTrusts(t *testing.T) {
	at := func(seconds float64) int64 { return int64(seconds*1e9) + 1 }
	s := Sync{Clean: at(10), Began: at(20), End: at(21)}
	for _, tt := range []struct {
		why                string
		changed, inspected float64
		want               bool
	}{
		{"settled by an earlier point", 5, 6, true},
		{"hashed while its pages were dirty", 15, 16, false},
		{"hashed during the sync", 15, 20.5, false},
		{"hashed after the sync", 15, 22, true},
		{"made dirty within a tick of the sync", 19.999, 22, false},
		{"made dirty after the sync", 22, 23, false},
	} {
		if got := s.Trusts(signature.Stat{CTime: at(tt.changed), Inspected: at(tt.inspected)}); got != tt.want {
			t.Errorf("%s: trusted %v", tt.why, got)
		}
	}
}

var records = []replica.PointRecord{{
	Run: signature.Run{Unit: "c\xff", Running: true, Point: signature.VersionVector{{Incarnation: 1}: 2}, Interval: time.Minute},
	At:  time.UnixMilli(5), Follows: true, Applying: true,
	Staged: []replica.PointContent{{Batch: 3, Path: "c\xff/f", Hash: signature.EmptyHash}},
}}

func TestFile(t *testing.T) {
	b := new(fileEncoder).encode(records)
	got, err := decodeFile(b)
	if diff := cmp.Diff(records, got); err != nil || diff != "" || !got[0].OnDisk.At.IsZero() {
		t.Fatal(err, diff)
	}
	for i := range b {
		b[i] ^= 1
		if _, err := decodeFile(b); err == nil {
			t.Errorf("damage at byte %d is not noticed", i)
		}
		b[i] ^= 1
	}
}

func FuzzFile(f *testing.F) {
	b := new(fileEncoder).encode(records)
	f.Add(b[:len(b)-4])
	f.Fuzz(func(t *testing.T, b []byte) {
		if all, err := decode(b); err == nil {
			if again, err := decodeFile(new(fileEncoder).encode(all)); err != nil || !cmp.Equal(all, again) {
				t.Fatalf("%v is read again as %v, %v", all, again, err)
			}
		}
	})
}

func TestFileFollowsEachChange(t *testing.T) {
	var e fileEncoder
	all := []replica.PointRecord{records[0], records[0]}
	all[0].Revision, all[1].Revision, all[1].Run.Unit = 1, 2, "d"
	for i, change := range []func(){
		func() {},
		func() { all[0].Applying = false },
		func() { all[1].Revision, all[1].Run.Point = 3, signature.VersionVector{{Incarnation: 1}: 9} },
		func() { all = all[1:] },
	} {
		change()
		got, err := decodeFile(e.encode(all))
		if diff := cmp.Diff(all, got, cmpopts.IgnoreFields(replica.PointRecord{}, "Revision")); err != nil || diff != "" || len(e.runs) != len(all) {
			t.Errorf("change %d: %d runs are kept; %v, %s", i, len(e.runs), err, diff)
		}
	}
}
