package failover

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature/clock"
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

func TestOnlyNodesLostInAnOutageAreAwaited(t *testing.T) {
	ago := func(s time.Duration) time.Time { return clock.Now().Add(-s * time.Minute) }
	for name, tt := range map[string]struct {
		voters      []string
		ended, lost time.Time
		want        bool
	}{
		"just before the majority": {[]string{"a"}, ago(5), ago(101), true},
		"not seen since the start": {[]string{"a"}, ago(5), time.Time{}, true},
		"dead long before":         {[]string{"a"}, ago(5), ago(200), false},
		"died afterwards":          {[]string{"a"}, ago(5), ago(1), false},
		"it has had its time":      {[]string{"a"}, ago(20), ago(101), false},
		"still no majority":        {[]string{"a", "b"}, ago(0), ago(101), false},
	} {
		l := &Leases{node: loneNode{}, voters: tt.voters, ttl: 15 * time.Minute, outageBegan: ago(100), lastMinority: tt.ended}
		if l.mayReconnect(tt.lost) != tt.want {
			t.Errorf("%s: awaited is %v", name, !tt.want)
		}
	}
}
