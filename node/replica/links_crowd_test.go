package replica

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// The work for one name does not grow with the number of names, where they are made and where they arrive.
func TestManyLinksOfOneFile_I12(t *testing.T) {
	const n, readsPerName = 1000, 100
	b := newBench(t)
	here, there := &countedIndex{Index: b.ix}, &countedIndex{Index: index.NewMemory()}
	b.Core.ix = here
	var hint Hinted
	for i := range n {
		hint.Paths = append(hint.Paths, signature.Path(fmt.Sprint(i)))
		b.put(hint.Paths[i], file("", 0o644), 7, n)
	}
	b.step(hint)
	b.wait(time.Second)
	b.made(n, "links")

	c := New(Config{Self: other}, there, Start{})
	var done Applied
	links := 0
	for _, task := range c.Step(b.now, ChangesetIn{From: b.cfg.Self.Node, Changeset: b.peers.changesetFor(&peer{})}).Apply {
		if done.Results = append(done.Results, ApplyResult{Task: task, Found: b.disk[task.Path]}); task.Source == FromLink {
			links++
		}
	}
	c.Step(b.now, done)
	if links != n-1 || c.State().Pending > 0 || max(here.reads, there.reads) > n*readsPerName {
		t.Errorf("%d links made, %d pending; %d and %d records read", links, c.State().Pending, here.reads, there.reads)
	}
}

// Nor does it grow with the number of steps in which the names come.
func TestLinksOfOneFileInManySteps_I12(t *testing.T) {
	const steps, each, readsPerName = 100, 10, 40
	b := newBench(t)
	ix := &countedIndex{Index: b.ix}
	b.Core.ix = ix
	for s := range steps {
		var hint Hinted
		for i := range each {
			hint.Paths = append(hint.Paths, signature.Path(fmt.Sprint(s, "-", i)))
			b.put(hint.Paths[i], file("", 0o644), 7, steps*each)
		}
		b.step(hint)
	}
	b.wait(time.Second)
	b.made(steps*each, "links")
	if ix.reads > steps*each*readsPerName {
		t.Errorf("%d records read", ix.reads)
	}
	if b.wait(2 * crowdStays); len(b.links.crowds) > 0 {
		t.Errorf("%d crowds stay in memory at rest", len(b.links.crowds))
	}
}

// Nor does it grow with the number of files that the names come from, as under jdupes, or leave for.
func TestManyFilesBecomeLinksAndBack_I12(t *testing.T) {
	const n, readsPerName = 1000, 100
	author, b, ix := newBench(t), newBench(t), &countedIndex{Index: index.NewMemory()}
	b.Core = New(Config{Self: other}, ix, Start{})
	var hint Hinted
	for i := range n {
		hint.Paths = append(hint.Paths, signature.Path(fmt.Sprint(i)))
	}
	replicate := func(what string, wantPending int, put func(p signature.Path, i uint64)) {
		for i, p := range hint.Paths {
			put(p, uint64(i))
		}
		author.step(hint)
		author.wait(time.Second)
		ix.reads, b.now = 0, author.now
		b.step(ChangesetIn{From: author.cfg.Self.Node, Changeset: author.peers.changesetFor(&peer{})})
		for _, task := range b.apply {
			b.disk[task.Path] = author.disk[task.Path]
		}
		if len(b.apply) > 0 {
			b.did(Done)
		}
		for p, found := range b.disk { // each name that comes or goes changes the stat of the others
			b.put(p, found.Sig, found.Stat.Ino, found.Stat.Links)
		}
		b.step(hint)
		if pending := b.State().Pending; pending != wantPending || ix.reads > n*readsPerName {
			t.Errorf("%s: %d pending, %d records read", what, pending, ix.reads)
		}
	}
	replicate("files", 0, func(p signature.Path, i uint64) { author.put(p, file("", 0o644), 1+i, 1) })
	replicate("links", 0, func(p signature.Path, _ uint64) { author.put(p, file("", 0o644), 1, n) })
	replicate("contents to fetch", n, func(p signature.Path, i uint64) { author.put(p, file(string(p), 0o644), 2*n+i, 1) })
}

// Nor does it grow if the file keeps changing while its names are inspected, as when each of them is touched.
func TestLinksOfAChangingFile_I12(t *testing.T) {
	const n, readsPerName = 1000, 100
	b := newBench(t)
	ix := &countedIndex{Index: b.ix}
	b.Core.ix = ix
	var hint Hinted
	for i := range n {
		hint.Paths = append(hint.Paths, signature.Path(fmt.Sprint(i)))
	}
	for round := range int64(2) {
		for i, p := range hint.Paths {
			sig := file("", 0o644)
			sig.MTime += round * int64(1+i)
			b.put(p, sig, 7, n)
		}
		b.step(hint)
		b.wait(time.Second)
	}
	b.made(2*n, "links")
	if ix.reads > 2*n*readsPerName {
		t.Errorf("%d records read", ix.reads)
	}
}

// A crowd only saves time: whatever the records are, each rule answers as if it had asked all names.
func TestCrowdsAnswerAsAllNamesDo(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 16))
		version := func(seq int) signature.Version {
			v := othersVersion(uint64(seq), file("", 0o644))
			if v.Sig.MTime += rng.Int64N(2); rng.IntN(4) > 0 {
				v.Sig.Group = signature.Dot{Actor: other, Seq: 1 + rng.Uint64N(2)}
			}
			return v
		}
		crowded, plain := New(Config{Self: benchSelf, Crowd: 2}, index.NewMemory(), Start{}), New(Config{Self: benchSelf}, index.NewMemory(), Start{})
		for seq := range 30 {
			r := signature.Record{Path: signature.Path(fmt.Sprint(rng.IntN(5))), Versions: []signature.Version{version(1 + seq)}}
			if r.Applied = (signature.Applied{Version: r.Versions[0], Form: signature.Plain}); rng.IntN(3) == 0 {
				r.Applied.Version = version(100 + seq)
			}
			r.OnDisk, r.Stat = version(0).Sig.Bare(), signature.Stat{Ino: 1 + rng.Uint64N(2), Links: 2, CTime: int64(1 + seq)}
			found := signature.Inspection{Path: r.Path, Sig: version(0).Sig.Bare(), Stat: signature.Stat{Ino: 1 + rng.Uint64N(2), Links: 2, CTime: r.Stat.CTime}}
			answers := func(c *Core) string {
				c.put(r)
				to := target{r.Applied.Version, signature.Plain, r.Applied.Version.Sig.Bare()} // as of an apply that a newer version has overtaken
				_, _, restored := c.recorder.restoreFromOtherName(r, found.Sig, found)
				return fmt.Sprint(restored, c.links.strangers(r, to), c.links.linkedRight(r, to, found.Stat), c.links.linkedSince(r),
					c.links.matesElsewhere(r.Path, groupName(to.Version), found), c.links.groupOf(r, found))
			}
			if got, want := answers(crowded), answers(plain); got != want {
				t.Fatalf("seed %d, record %d: %s instead of %s", seed, seq, got, want)
			}
		}
	}
}
