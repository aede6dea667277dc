package control

import (
	"strings"
	"testing"
	"time"
)

// TestOneWay checks the problems of connected peers that cannot send or receive contents.
func TestOneWay(t *testing.T) {
	now := time.Now()
	long, just := now.Add(-time.Minute), now.Add(-time.Second)
	for name, tt := range map[string]struct {
		peer Peer
		want string
	}{
		"shut":            {Peer{Name: "b", Connected: true, SendError: "i/o timeout", SendAddr: "192.0.2.2:7370"}, "TCP 192.0.2.2:7370 cannot be reached (i/o timeout)"},
		"silent":          {Peer{Name: "b", Connected: true, NoContentSince: &long}, "open TCP port 7370 here"},
		"silent a moment": {Peer{Name: "b", Connected: true, NoContentSince: &just}, ""},
		"well":            {Peer{Name: "b", Connected: true}, ""},
	} {
		s := Status{Node: Self{Listen: "[::]:7370"}, Peers: []Peer{tt.peer}}
		s.FindProblems(now)
		if got := strings.Join(s.Problems, "\n"); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: %q", name, got)
		}
	}
}
