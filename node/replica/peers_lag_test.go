package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node that is always a little behind a steady writer has lacked nothing for long; one
// that is away lacks what it lacked when it went, and all since.
func TestLag(t *testing.T) {
	b := newBench(t)
	known := func() signature.VersionVector { return b.Known().Clone() }
	lag := func() Lag {
		t.Helper()
		lags := b.Lags()
		if len(lags) != 1 || lags[0].ID != other.Node {
			t.Fatalf("%+v", lags)
		}
		return lags[0]
	}
	edit := func(n int) {
		p := signature.Path(fmt.Sprint("f", n))
		b.put(p, file(fmt.Sprint("content ", n), 0o644), uint64(100+n), 1)
		b.step(Hinted{Paths: []signature.Path{p}})
		b.wait(time.Second)
	}
	var before signature.VersionVector
	for n := range 100 {
		edit(n)
		if before != nil {
			b.step(HeadIn{ID: other.Node, Known: before, Applied: before})
		}
		before = known()
		l := lag()
		if age := b.now.Sub(l.Since); !l.Connected || l.Records == 0 || l.Records > 2 || l.Since.IsZero() || age > 3*time.Second {
			t.Fatalf("after %d changes: %+v, %v", n, l, age)
		}
	}
	b.step(HeadIn{ID: other.Node, Known: known(), Applied: known()})
	if l := lag(); l.Records != 0 || !l.Since.IsZero() {
		t.Errorf("lacks nothing: %+v", l)
	}
	b.step(PeerDown{ID: other.Node})
	since := b.now
	for n := range 100 {
		edit(200 + n)
		l := lag()
		age, gone := b.now.Sub(l.Since), b.now.Sub(since)
		if l.Connected || l.Records != uint64(n+1) || age > gone || age < gone*3/4-2*time.Second {
			t.Fatalf("away for %v: %+v, %v", gone, l, age)
		}
	}
	if n := len(b.peers.lags[other.Node]); n > 30 {
		t.Errorf("%d marks", n)
	}
}
