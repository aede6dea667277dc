package replica

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// serve plays an event, and lets every peer answer what it is asked for after a while, with
// what serves says. It returns after which time each path was asked for first.
func (b *bench) serve(ev Event, d, takes time.Duration, serves func(signature.NodeID, signature.Path) FetchOutcome) (asked map[signature.Path]time.Duration) {
	b.t.Helper()
	type answer struct {
		at time.Time
		ev Fetched
	}
	var under []answer
	asked = map[signature.Path]time.Duration{}
	began := b.now
	play := func(ev Event) {
		fx := b.Step(b.now, ev)
		for _, f := range fx.Fetch {
			ev := Fetched{Batch: f.Batch}
			for _, it := range f.Items {
				if _, before := asked[it.Path]; !before {
					asked[it.Path] = b.now.Sub(began)
				}
				item := FetchedItem{FetchItem: it, Outcome: serves(f.From, it.Path)}
				if item.Outcome == Failed {
					item.Err = errors.New("no space")
				}
				ev.Items = append(ev.Items, item)
			}
			under = append(under, answer{b.now.Add(takes), ev})
		}
	}
	play(ev)
	for end := b.now.Add(d); b.now.Before(end); b.now = b.now.Add(10 * time.Millisecond) {
		play(Tick{})
		for len(under) > 0 && !under[0].at.After(b.now) {
			ev := under[0].ev
			under = under[1:]
			play(ev)
		}
	}
	return asked
}

// Of many large files that nobody has each is asked for in its turn, and called missing; what
// comes after them is fetched.
func TestMissingFilesTakeTurns_I12(t *testing.T) {
	for peers := 1; peers <= 2; peers++ {
		b := newBench(t)
		versions := map[signature.Path]signature.Version{}
		for i := range 301 {
			v := othersVersion(uint64(i+1), file(fmt.Sprint(i), 0o644))
			v.Sig.Size = largeFile
			versions[signature.Path(fmt.Sprintf("f%03d", i))] = v
		}
		ev := changesetOf(301, versions)
		third := signature.NodeID{3}
		if peers == 2 { // that answers at the same pace, and has nothing
			b.Step(b.now, PeerUp{ID: third, Known: ev.Changeset.Known})
		}
		serves := func(from signature.NodeID, p signature.Path) FetchOutcome {
			if p == "f250" && from == other.Node {
				return Got
			}
			return NotHere
		}
		asked := b.serve(ev, 2*time.Minute, 50*time.Millisecond, serves)
		if d, is := asked["f250"]; !is || d > 20*time.Second {
			t.Errorf("%d peers: what one has was asked for after %v (%v)", peers, d, is)
		}
		if n := len(b.Missing(b.now, 1000)); n < 300-peers || b.CountMissing(b.now) != n { // but for those that are being asked for
			t.Errorf("%d peers: %d of 300 are missing", peers, n)
		}
	}
}

// That its author does not have a content is no reason to forget why it cannot be received from
// another, nor to try that again as if it were for the first time.
func TestWhyItCannotBeReceivedStays_I12(t *testing.T) {
	b := newBench(t)
	ev := changesetOf(1, map[signature.Path]signature.Version{"f": othersVersion(1, file("f", 0o644))})
	b.Step(b.now, PeerUp{ID: signature.NodeID{3}, Known: ev.Changeset.Known})
	began, tries := b.now, 0
	has := true
	serves := func(from signature.NodeID, _ signature.Path) FetchOutcome {
		if from != other.Node && has {
			tries++
			return Failed
		}
		return NotHere
	}
	b.serve(ev, 2*time.Minute, 20*time.Millisecond, serves)
	if all := b.Stuck(); len(all) != 1 || all[0].Err == nil || all[0].Since.Sub(began) > time.Second || tries > 15 {
		t.Errorf("stuck: %+v, after %d tries", all, tries)
	}
	has = false
	b.serve(Tick{}, time.Minute, 20*time.Millisecond, serves)
	if all := b.Stuck(); len(all) != 0 {
		t.Errorf("nobody has it, and it is stuck: %+v", all)
	}
}

// A failed apply may have set attributes within the tick of the stat, which would then hide them from the next one.
func TestStatOfAStagedFileServesOneApply(t *testing.T) {
	b := newBench(t)
	b.receive(1, map[signature.Path]signature.Version{"f": othersVersion(1, file("text", 0o644))})
	stat := signature.Stat{Ino: 7, CTime: 1}
	b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got, Stat: stat}}})
	if len(b.apply) != 1 || b.apply[0].From != stat {
		t.Fatalf("at first: %+v", b.apply)
	}
	task := b.apply[0]
	b.apply = nil
	b.step(Applied{Results: []ApplyResult{{Task: task, Outcome: Blocked, Err: errors.New("no space")}}})
	b.wait(time.Minute)
	if len(b.apply) != 1 || b.apply[0].Source != FromStaging || b.apply[0].From != (signature.Stat{}) {
		t.Errorf("then: %+v", b.apply)
	}
}

func TestEqualContentsAreFetchedOnce(t *testing.T) {
	for name, c := range map[string]struct {
		files, contents int
		size            int64
	}{
		"large":               {3, 1, largeFile},
		"more than one batch": {3 * applyBatch, 3 * applyBatch / 2, 8},
	} {
		g := newRig(t)
		g.receive(c.files, func(i int, v *signature.Version) { v.Sig.Size, v.Sig.Hash = c.size, hashOf(fmt.Sprint(i%c.contents)) })
		if g.wait(time.Second); g.fetched != c.contents || len(g.pending.all) > 0 {
			t.Errorf("%s: %d fetches of %d contents; %+v", name, g.fetched, c.contents, g.State())
		}
	}
}

// A staged content spares a second fetch for as long as it is being applied. One that waits behind others
// may be stuck, and does so only for a while.
func TestStagedContentIsAwaitedWithinLimits(t *testing.T) {
	for name, behind := range map[string]bool{"being applied": false, "behind another": true} {
		b := newBench(t)
		versions := map[signature.Path]signature.Version{"a": othersVersion(1, file("text", 0o644)), "b": othersVersion(2, file("text", 0o644))}
		if behind {
			versions["empty"] = othersVersion(3, file("", 0o644))
		}
		b.receive(3, versions)
		first := b.fetch
		b.step(Fetched{Batch: first.Batch, Items: []FetchedItem{{FetchItem: first.Items[0], Outcome: Got}}})
		if b.wait(turnWait - time.Second); b.fetch != first {
			t.Errorf("%s: fetched again at once", name)
		}
		if b.wait(2 * time.Second); (b.fetch != first) != behind {
			t.Errorf("%s: then the last fetch is %+v", name, b.fetch)
		}
	}
}

// Starting rsync costs as much as some MiB do. But a clone is patched for one file at a time.
func TestLargeFilesShareAFetchUnlessACloneIsWorthIt(t *testing.T) {
	g := newRig(t)
	var sizes []int
	g.fail = func(ev Event) {
		if fetched, ok := ev.(Fetched); ok {
			sizes = append(sizes, len(fetched.Items))
		}
	}
	const fit = fetchBytes / largeFile
	g.receive(fit+2, func(_ int, v *signature.Version) { v.Sig.Size = largeFile })
	cs := signature.Changeset{Known: signature.VersionVector{benchPeer: 200}}
	for i, p := range []signature.Path{"a", "d/00000", "d/00001", "d/00002", "d/00003", "e"} {
		v := benchVersion(100+i, signature.File)
		if v.Sig.Size = aloneFrom; p == "d/00002" || p == "d/00003" {
			v.Sig.Size--
		}
		cs.Paths = append(cs.Paths, signature.PathVersions{Path: p, Versions: []signature.Version{v}})
	}
	g.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
	if want := []int{fit, 2, 1, 1, 1, 3}; !slices.Equal(sizes, want) {
		t.Errorf("fetches of %v files, not %v", sizes, want)
	}
}

// No fetch of the backlog ever ends here.
func TestSmallChangePassesABacklog_I12(t *testing.T) {
	b := newBench(t)
	var seq uint64
	receive := func(sizes map[signature.Path]int64) []FetchTask {
		versions := map[signature.Path]signature.Version{}
		for p, size := range sizes {
			seq++
			v := othersVersion(seq, file(string(p), 0o644))
			v.Sig.Size = size
			versions[p] = v
		}
		return append(b.Step(b.now, changesetOf(seq, versions)).Fetch, b.Step(b.now, Tick{}).Fetch...)
	}
	only := func(asked []FetchTask, p signature.Path) Fetched {
		t.Helper()
		if len(asked) != 1 || len(asked[0].Items) != 1 || asked[0].Items[0].Path != p {
			t.Fatalf("asked for %+v, not for %s", asked, p)
		}
		return Fetched{Batch: asked[0].Batch, Items: []FetchedItem{{FetchItem: asked[0].Items[0], Outcome: Got}}}
	}
	backlog := map[signature.Path]int64{}
	for i := range 1000 {
		backlog[signature.Path(fmt.Sprint("photo", i))] = expressBytes / 2
	}
	if asked := receive(backlog); len(asked) != fetchOpen {
		t.Fatalf("%d fetches for the backlog", len(asked))
	}
	done := only(receive(map[signature.Path]int64{"first": 10}), "first")
	if asked := receive(map[signature.Path]int64{"large": expressBytes + 1, "medium": expressBytes, "small": 10}); len(asked) > 0 {
		t.Errorf("a second express fetch: %+v", asked)
	}
	done = only(b.Step(b.now, done).Fetch, "small")
	done = only(b.Step(b.now, done).Fetch, "medium")
	if asked := b.Step(b.now, done).Fetch; len(asked) > 0 {
		t.Errorf("in the end: %+v", asked)
	}
}

// Equal files are copied from one source. If that is gone, none of them is copied again, so none waits for another's fetch.
func TestFailedCopiesShareAFetch_I12(t *testing.T) {
	const n = 10
	b := newBench(t)
	b.put("source", file("equal", 0o644), 1, 1)
	b.step(Hinted{Paths: []signature.Path{"source"}})
	versions := map[signature.Path]signature.Version{}
	for i := range uint64(n) {
		versions[signature.Path(fmt.Sprint(i))] = othersVersion(i+1, file("equal", 0o644))
	}
	b.receive(n, versions)
	if len(b.apply) != n || b.fetch != nil {
		t.Fatalf("%d copies, and the fetch %+v", len(b.apply), b.fetch)
	}
	if b.did(NoSource); b.fetch == nil || len(b.fetch.Items) != n {
		t.Errorf("the fetch is %+v", b.fetch)
	}
}
