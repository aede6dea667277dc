package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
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

// readCounter counts the records that Since yields.
type readCounter struct {
	Index
	read int
}

func (ix *readCounter) Since(k signature.VersionVector, yield func(signature.Record) bool) {
	ix.Index.Since(k, func(r signature.Record) bool {
		ix.read++
		return yield(r)
	})
}

// The latest changes do not stand for the whole lag if they are of few paths, and not after the next change.
func TestLagOfFewPathsWithManyChanges(t *testing.T) {
	ix := index.NewMemory()
	c := New(Config{}, ix, Start{Known: signature.VersionVector{}})
	c.peers.connected[signature.NodeID{1}] = &peer{}
	change := func(paths int, after uint64, content string) Lag {
		for i := range paths {
			v := signature.Version{Dot: signature.Dot{Actor: other, Seq: after + uint64(i) + 1}, Sig: file(content, 0o644)}
			ix.Put(signature.Record{Path: signature.Path(fmt.Sprint("f", i)), Versions: []signature.Version{v}})
			c.known[other] = v.Dot.Seq
		}
		return c.Lags()[0]
	}
	for i, tt := range []struct {
		paths   int
		content string
		records uint64
		bytes   int64
	}{{50, "1", 50, 50}, {1, "22", 50, 51}, {maxLag, "1", maxLag, maxLag}, {maxLag, "22", maxLag, 2 * maxLag}} {
		if l := change(tt.paths, uint64(i+1)*2*tailLength, tt.content); l.Records != tt.records || l.Bytes != tt.bytes {
			t.Errorf("%d: %+v", i, l)
		}
	}
}

// Status is answered by the loop. However many nodes are behind by the same changes, those are read once.
func TestLagsOfManyNodes(t *testing.T) {
	const made = 3 * maxLag
	ix := &readCounter{Index: index.NewMemory()}
	for n := range uint64(made) {
		v := signature.Version{Dot: signature.Dot{Actor: other, Seq: n + 1}, Sig: file("1234", 0o644)}
		ix.Put(signature.Record{Path: signature.Path(fmt.Sprintf("f%06d", n)), Versions: []signature.Version{v}})
	}
	c := New(Config{}, index.NewMemory(), Start{Known: signature.VersionVector{other: made}})
	c.ix = ix
	for _, tt := range []struct {
		applied []uint64 // by each node; it knows a hundred more
		read    int
	}{
		{[]uint64{0, 1, 2, 3, 4, 5, 6, 7}, maxLag + 200},
		{[]uint64{made - tailLength - 100}, 0}, // it has moved on, and still lacks the latest
		{[]uint64{made, made - 1, made - 50, made - 500, made - 500}, 500},
		{[]uint64{0, made - 300, 15_000, 0, made}, 2*maxLag + 600},
	} {
		clear(c.peers.connected)
		for i, seq := range tt.applied {
			c.peers.connected[signature.NodeID{byte(i)}] = &peer{headKnown: signature.VersionVector{other: min(made, seq+100)}, applied: signature.VersionVector{other: seq}}
		}
		ix.read = 0
		lags := c.Lags()
		if len(lags) != len(tt.applied) || ix.read > tt.read {
			t.Fatalf("%v: %d lags, %d records read", tt.applied, len(lags), ix.read)
		}
		for i, l := range lags {
			records, unknown := min(maxLag, made-tt.applied[i]), min(maxLag, made-min(made, tt.applied[i]+100))
			if l.Records != records || l.Capped() != (records == maxLag) || l.Bytes != 4*int64(records) || l.Unknown != unknown || l.UnknownBytes != 4*int64(unknown) {
				t.Errorf("%v: %+v", tt.applied, l)
			}
		}
	}
}
