package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// lost is a bench that has lost c to the other node, and asks for what it needs to follow.
func lost(t *testing.T) *bench {
	t.Helper()
	b := apart(t)
	b.step(theirs(true))
	ev := newBranch(9)
	ev.Changeset.Known[signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}] = b.Seq()
	b.fetch = nil
	b.step(ev)
	if b.fetch == nil {
		t.Fatal("nothing is fetched")
	}
	return b
}

// losing is one that has all it needs; the swap is what it asks for.
func losing(t *testing.T) (*bench, SwapTask) {
	t.Helper()
	b := lost(t)
	fx := b.Step(b.now, Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got}}})
	if len(fx.Swap) != 1 {
		t.Fatalf("swaps %+v", fx.Swap)
	}
	return b, fx.Swap[0]
}

// refused answers each swap with an error for that long, and says what was fetched again
// and when swaps were asked for.
func (b *bench) refused(first SwapTask, d time.Duration, spent ...signature.Path) (fetched []signature.Path, asked []time.Duration) {
	begun := b.now
	next := []Event{Swapped{Task: first, Err: errors.New("it runs here"), Spent: spent}}
	for b.now.Sub(begun) < d {
		var then []Event
		for _, ev := range next {
			fx := b.Step(b.now, ev)
			for _, s := range fx.Swap {
				asked = append(asked, b.now.Sub(begun))
				then = append(then, Swapped{Task: s, Err: errors.New("it runs here"), Spent: spent})
			}
			for _, f := range fx.Fetch {
				for _, it := range f.Items {
					fetched = append(fetched, it.Path)
					then = append(then, Fetched{Batch: f.Batch, Items: []FetchedItem{{FetchItem: it, Outcome: Got}}})
				}
			}
			for _, task := range fx.Inspect {
				then = append(then, Inspected{Results: []InspectResult{{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)}}})
			}
		}
		b.now = b.now.Add(100 * time.Millisecond)
		next = append(then, Tick{})
	}
	return fetched, asked
}

// A swap that is refused again and again rests longer and longer; what was staged for it
// waits, and is fetched again only where the build has used it up.
func TestRefusedSwap_I9(t *testing.T) {
	b, swap := losing(t)
	fetched, asked := b.refused(swap, 10*time.Minute)
	if len(fetched) > 0 {
		t.Errorf("fetched again: %v", fetched)
	}
	if len(asked) < 8 || len(asked) > 10 {
		t.Fatalf("in 10 minutes asked for at %v", asked)
	}
	last := time.Duration(0)
	for i, want := range []time.Duration{2, 4, 8, 16, 32, 64, 120, 120} {
		rest := asked[i] - last
		if last = asked[i]; rest < want*time.Second || rest > want*time.Second+time.Second {
			t.Errorf("rest %d: %v, not %v s", i, rest, int(want))
		}
	}
	b.Step(b.now, HoldUnit{Unit: "c", On: true})
	if fx := b.Step(b.now, HoldUnit{Unit: "c"}); len(fx.Swap) != 1 {
		t.Errorf("let go, it is not tried at once: %+v", fx.Swap)
	}

	b, swap = losing(t)
	fetched, asked = b.refused(swap, 5*time.Second, "c/g")
	if len(asked) != 1 || !slices.Equal(fetched, []signature.Path{"c/g", "c/g"}) {
		t.Errorf("used up twice: fetched again %v, asked for at %v", fetched, asked)
	}
}

// A content that is not where it was staged is fetched again.
func TestSwapWithoutItsContent_I9(t *testing.T) {
	b, swap := losing(t)
	b.fetch = nil
	b.step(Swapped{Task: swap, NoContent: []signature.Path{"c/g"}})
	if b.fetch == nil || b.fetch.Items[0].Path != "c/g" {
		t.Errorf("fetched %+v", b.fetch)
	}
}

// Who writes without pause wins as well: the loser follows to what the winner had when it
// was asked, though later contents are known by then, and though the loser's own file does
// not rest either. From there it goes on as ever.
func TestWinnerWritesOn_I9(t *testing.T) {
	b := lost(t)
	first := *b.fetch
	later := changesetOf(11, map[signature.Path]signature.Version{"c/g": othersVersion(11, file("written on", 0o644))})
	later.Changeset.Units = newBranch(9).Changeset.Units
	later.Changeset.Units[0].Whole = false
	b.step(later)
	fx := b.Step(b.now, Fetched{Batch: first.Batch, Items: []FetchedItem{{FetchItem: first.Items[0], Outcome: Got}}})
	if len(fx.Swap) != 1 {
		t.Fatalf("swaps %+v", fx.Swap)
	}
	done := Swapped{Task: fx.Swap[0], Done: true}
	for _, task := range fx.Swap[0].Tasks {
		if task.Path == "c/g" && (task.Target != file("theirs", 0o644) || task.Source != FromStaging) {
			t.Errorf("c/g is made as %+v", task)
		}
		b.put(task.Path, task.Target, 40, 1)
		done.Found = append(done.Found, b.inspect(task.Path, signature.Signature{}, signature.Stat{}))
	}
	delete(b.disk, "c/f")
	b.fetch = nil
	b.step(done)
	b.wait(time.Second)
	if held := b.SplitBlocks("c"); held != "" {
		t.Errorf("held: %s", held)
	}
	if b.fetch == nil || b.fetch.Items[0].Hash != file("written on", 0o644).Hash {
		t.Errorf("then fetched %+v", b.fetch)
	}
}

// That the loser's own file never rests keeps no content of the winner away.
func TestLoserWritesOn_I9(t *testing.T) {
	b := lost(t)
	first := b.fetch
	b.Step(b.now, Fetched{Batch: first.Batch, Items: []FetchedItem{{FetchItem: first.Items[0], Outcome: NotHere}}})
	fx := b.Step(b.now, Hinted{Paths: []signature.Path{"c/g"}})
	var busy Inspected
	for _, task := range fx.Inspect {
		busy.Results = append(busy.Results, InspectResult{Task: task, Found: signature.Inspection{Path: task.Path}, Later: 20 * time.Second})
	}
	b.Step(b.now, busy)
	b.fetch = nil
	b.wait(time.Second)
	if b.fetch == nil || b.fetch.Items[0].Path != "c/g" {
		t.Errorf("fetched %+v", b.fetch)
	}
}

// An inspection from before a switch of branches is void. It may have found the displaced variant
// or, without a swap, something that a user has undone since. Simulated with seed
// 14431021621603501965.
func TestLookFromAnotherLine_I9(t *testing.T) {
	// during plays an event while an inspection is running whose finding then vanishes.
	during := func(b *bench, when string, ev Event) {
		const late = "c/late"
		b.put(late, file("of the line before", 0o644), 30, 1)
		var found Inspected
		for _, task := range b.Step(b.now, Hinted{Paths: []signature.Path{late}}).Inspect {
			found.Results = append(found.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
		}
		delete(b.disk, late)
		b.Step(b.now, ev)
		b.step(found)
		b.wait(time.Second)
		if r, ok := b.ix.Get(late); len(found.Results) == 0 || ok || b.SplitBlocks("c") != "" {
			t.Errorf("%s: %d looks, held %q: %+v", when, len(found.Results), b.SplitBlocks("c"), r)
		}
	}

	b, swap := losing(t)
	delete(b.disk, "c/f")
	done := Swapped{Task: swap, Done: true}
	for _, task := range swap.Tasks {
		b.put(task.Path, task.Target, 40, 1)
		done.Found = append(done.Found, b.inspect(task.Path, signature.Signature{}, signature.Stat{}))
	}
	during(b, "displaced", done)

	again := newBranch(12)
	again.Changeset.Units[0].Verdict.Round = 2
	again.Changeset.Known[signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}] = b.Seq()
	during(b, "held already", again)

	b = apart(t)
	b.step(theirs(true))
	during(b, "won", Decided{Unit: "c", Case: b.SplitCase("c"), Winner: signature.NodeID{1}})
}

// duringSwap returns the winner's changeset with some more versions, which have the dots from 10 on.
func duringSwap(versions map[signature.Path]signature.Version) ChangesetIn {
	ev := changesetOf(9+uint64(len(versions)), versions)
	ev.Changeset.Units = newBranch(9).Changeset.Units
	ev.Changeset.Units[0].Whole = false
	return ev
}

func TestBatchesPassASwap_I12(t *testing.T) {
	b, _ := losing(t)
	b.step(duringSwap(map[signature.Path]signature.Version{"d": othersVersion(10, signature.Signature{Type: signature.Folder, Mode: 0o755})}))
	if b.wait(time.Second); len(b.apply) != 1 || b.apply[0].Path != "d" {
		t.Fatalf("applied are %+v", b.apply)
	}
	b.put("d", b.apply[0].Target, 50, 1)
	b.did(Done)
	if _, served := b.Serves("c/f", file("ours", 0o644).Hash); served {
		t.Error("the end of the batch has freed the paths of the swap")
	}
}

// The winner comes to have a file just as the loser has it. The swap takes that away, so it must not count as applied.
func TestNothingIsAdoptedDuringASwap_I2(t *testing.T) {
	b, _ := losing(t)
	b.step(duringSwap(map[signature.Path]signature.Version{"c/f": othersVersion(10, file("ours", 0o644))}))
	if b.wait(time.Second); b.Applied().Covers(signature.Dot{Actor: other, Seq: 10}) || b.Progress("c", nil).Pending < 2 {
		t.Errorf("c/f has %+v", b.get("c/f").Applied)
	}
}

func TestSwapKeepsItsStagedContents_I9(t *testing.T) {
	b, swap := losing(t)
	s := b.fetcher.staged["c/g"]
	s.target = nil // no later swap could use it, as for a point
	b.fetcher.staged["c/g"] = s
	fx := b.Step(b.now, duringSwap(map[signature.Path]signature.Version{"c/g": othersVersion(10, signature.Signature{Type: signature.Absent})}))
	if later := b.Step(b.now.Add(time.Minute), Tick{}); len(fx.Release)+len(fx.Discard)+len(later.Release)+len(later.Discard) > 0 {
		t.Fatalf("staging is cleared beneath the swap: %+v, %+v", fx, later)
	}
	if fx = b.Step(b.now.Add(time.Minute), Swapped{Task: swap, Err: errors.New("no room"), Spent: []signature.Path{"c/g"}}); len(fx.Release) != 1 {
		t.Errorf("released afterwards: %v", fx.Release)
	}
}
