package failover

import (
	"testing"
	"time"

	"github.com/clsync/clsync/transfer/message"
)

// A side had a majority if it was never without since it lost the others; where there are no
// voters, nobody knows.
func TestMajority(t *testing.T) {
	at := func(sec int64) time.Time { return time.Unix(1e9+sec, 0) }
	none := &Leases{}
	if none.HasMajority() != nil || none.HadMajority(at(1)) != message.MajorityUnknown {
		t.Error("a majority of nobody")
	}
	l := &Leases{voters: []string{"a", "b", "c"}, lastMinority: at(10)}
	for since, want := range map[int64]message.Majority{11: message.MajorityYes, 10: message.MajorityNo, 5: message.MajorityNo} {
		if got := l.HadMajority(at(since)); got != want {
			t.Errorf("since %d: %d, want %d", since, got, want)
		}
	}
	if l.HadMajority(time.Time{}) != message.MajorityUnknown {
		t.Error("since nobody knows when")
	}
	if has := l.HasMajority(); has == nil || !*has {
		t.Error("has none")
	}
	l.minoritySince = at(20)
	if has := l.HasMajority(); has == nil || *has {
		t.Error("has one")
	}
}
