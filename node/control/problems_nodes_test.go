package control

import (
	"strings"
	"testing"
	"time"
)

// TestLoneNodes: a node that reaches no other says so, with the cause and what mends it.
func TestLoneNodes(t *testing.T) {
	now := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	since := now.Add(-time.Minute)
	about := func(keys string, trees ...string) *About {
		a := &About{Keys: strings.Fields(keys), Settings: map[string]string{"voters": "[]"}, Trees: map[string]map[string]string{}}
		for _, tree := range trees {
			name, ignore, _ := strings.Cut(tree, " ")
			a.Trees[name] = map[string]string{"ignore": "[" + ignore + "]"}
		}
		return a
	}
	peer := func(name string, a *About) Peer {
		return Peer{ID: name, Name: name, Connected: true, Since: since, About: a}
	}
	for name, tt := range map[string]struct {
		status Status
		want   []string // parts of the only problem; none: the node is well
	}{
		"alone by choice":           {Status{}, nil},
		"a seed is the node itself": {Status{Seeds: []Seed{{Addr: "me"}}}, nil},
		"seeds in vain": {Status{Seeds: []Seed{
			{Addr: "me"}, {Addr: "servr1", Cause: "no-such-host", Reason: "no such host"}, {Addr: "10.0.0.2", Cause: "refused", Reason: "refuses the connection"},
		}}, []string{"found no other", "seed servr1 (no such host)", "seed 10.0.0.2 refuses", "systemctl reload clsync", "systemctl start clsync"}},
		"another key":                       {Status{KeyFile: "/k", Seeds: []Seed{{Addr: "b", Cause: "other-key", Reason: "has another cluster key"}}}, []string{"seed b has another cluster key", "Copy the key file (/k)"}},
		"a seed that is off, beside others": {Status{Seeds: []Seed{{Addr: "old", Cause: "no-answer", Reason: "does not answer"}}, Peers: []Peer{peer("b", nil)}}, nil},
		"another cluster, beside others":    {Status{Seeds: []Seed{{Addr: "x", Cause: "other-cluster", Reason: "is of cluster y"}}, Peers: []Peer{peer("b", nil)}}, []string{"seed x is of cluster y"}},
		"TCP is closed":                     {Status{Peers: []Peer{{Name: "b", Since: since, Heard: true, Addr: "10.0.0.2:7370", LastError: "i/o timeout"}}}, []string{"heard by gossip", "10.0.0.2:7370 cannot be reached", "i/o timeout"}},
		"large packets get lost":            {Status{Peers: []Peer{{Name: "b", Since: since, Heard: true, Addr: "10.0.0.2:7370", Stalls: true}}}, []string{"does not answer", "MTU"}},
		"they get lost in a session":        {Status{Peers: []Peer{{Name: "b", Connected: true, SendError: "stalled", SendAddr: "10.0.0.2:7370", Stalls: true}}}, []string{"gets no contents", "MTU"}},
		"a new release sends nothing":       {Status{Node: Self{About: about("k")}, Peers: []Peer{{Name: "b", Connected: true, About: about("k"), NoContentSince: &since}}}, []string{"run there: clsync status"}},
		"an old one sends nothing":          {Status{Peers: []Peer{{Name: "b", Connected: true, NoContentSince: &since}}}, []string{"upgrade clsync there"}},
		"a tree's name is mistyped":         {Status{Node: Self{About: about("k", "data")}, Peers: []Peer{peer("b", about("k", "date"))}}, []string{"Tree data is on no other node, and node b has date"}},
		"as a third node sees it":           {Status{Node: Self{About: about("k", "data")}, Peers: []Peer{peer("b", about("k", "data")), peer("c", about("k", "date"))}}, []string{"Tree date is on node c alone, which does not have data"}},
		"one more tree":                     {Status{Node: Self{About: about("k", "data", "own")}, Peers: []Peer{peer("b", about("k", "data"))}}, nil},
		"trees in part":                     {Status{Node: Self{About: about("k", "x", "y")}, Peers: []Peer{peer("b", about("k", "y", "z")), peer("c", about("k", "z", "x"))}}, nil},
		"a node that does not say":          {Status{Node: Self{About: about("k", "data")}, Peers: []Peer{peer("b", about("k", "date")), peer("c", nil)}}, nil},
		"an observer":                       {Status{Node: Self{About: about("k")}, Peers: []Peer{peer("b", about("k", "data")), peer("c", about("k", "data"))}}, nil},
		"rules differ":                      {Status{Node: Self{About: about("k", "data /a")}, Peers: []Peer{peer("b", about("k", "data /b"))}}, []string{"Tree data: ignore is [/a] here and [/b] on node b"}},
		"a tree is stopped elsewhere": {Status{Node: Self{About: about("k", "data")}, Peers: []Peer{peer("b", &About{Keys: []string{"k"}, Trees: map[string]map[string]string{
			"data": {"ignore": "[]", TreeStops: "no marker"}}})}}, []string{"Tree data is stopped on node b (no marker)"}},
		"the new key is not everywhere": {Status{Node: Self{About: about("k1 k2")}, Peers: []Peer{peer("c", about("k1"))}}, []string{"Node c does not have cluster key k2 yet"}},
		"the new key is not here":       {Status{Node: Self{About: about("k1")}, Peers: []Peer{peer("c", about("k1 k2"))}}, []string{"This node does not have cluster key k2 yet"}},
		"reinstalled":                   {Status{Refused: []Refused{{ID: "2", Name: "b", Addr: "10.0.0.2:1", Kind: RefusedOtherKey}}}, []string{"If it was installed anew, here: clsync nodes remove b."}},
		"left out of a change of the key": {Status{Peers: []Peer{{ID: "3", Name: "c", Addr: "10.0.0.3:7370", Since: since}}, Refused: []Refused{{Addr: "10.0.0.3", Kind: RefusedStranger}}}, []string{
			"Node c at 10.0.0.3 was refused: it has another cluster key", "systemctl reload clsync"}},
		"a seed that was refused as well": {Status{Seeds: []Seed{{Addr: "c", Hosts: []string{"10.0.0.3"}, Cause: "other-key", Reason: "has another cluster key"}},
			Peers: []Peer{peer("b", nil), {ID: "3", Name: "c", Addr: "10.0.0.3:7370", Since: since}}, Refused: []Refused{{Addr: "10.0.0.3", Kind: RefusedStranger}}}, []string{
			"Node c at 10.0.0.3 was refused"}},
		"two of one name":      {Status{Peers: []Peer{peer("b", nil)}, Refused: []Refused{{ID: "2", Name: "b", Addr: "10.0.0.2:1", Kind: RefusedOtherKey}}}, []string{"Two servers have the name b", "name ="}},
		"another of our name":  {Status{Node: Self{Name: "a"}, Refused: []Refused{{ID: "2", Name: "a", Addr: "10.0.0.2:1", Kind: RefusedOtherKey}}}, []string{"was refused: it has the name of this node, a", "name ="}},
		"just removed":         {Status{Refused: []Refused{{ID: "2", Name: "b", Kind: RefusedRemoved, First: since, Since: now}}}, nil},
		"removed, and runs on": {Status{Refused: []Refused{{ID: "2", Name: "b", Kind: RefusedRemoved, First: now.Add(-time.Hour), Since: now}}}, []string{"b at  was refused: it was removed"}},
		"removed elsewhere, not gone for good": {Status{StateDir: "/var/lib/cl sync", Peers: []Peer{{ID: "2", Name: "b", Since: since}}, Refused: []Refused{{ID: "2", Name: "b", Addr: "h:1", Kind: RefusesRemoved}}}, []string{
			"removed from the cluster, by node b.", "mv '/var/lib/cl sync' '/var/lib/cl sync.old'"}},
	} {
		s := tt.status
		s.Node.UptimeSeconds = 60
		s.FindProblems(now)
		if all := strings.Join(s.Problems, "\n"); len(tt.want) == 0 && !s.Healthy || len(tt.want) > 0 && len(s.Problems) != 1 {
			t.Errorf("%s: %d problems:\n%s", name, len(s.Problems), all)
		}
		for _, part := range tt.want {
			if !strings.Contains(strings.Join(s.Problems, "\n"), part) {
				t.Errorf("%s: no %q in %q", name, part, s.Problems)
			}
		}
		if strings.Contains(strings.Join(s.Problems, "\n"), "%!") {
			t.Errorf("%s: %q", name, s.Problems)
		}
	}
}
