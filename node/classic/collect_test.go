package classic

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/signature"
)

var t0 = time.Unix(1000, 0)

func at(s int) time.Time { return t0.Add(time.Duration(s) * time.Second) }

func paths(cs []handler.Change) (ps []string) {
	for _, c := range cs {
		ps = append(ps, c.Path)
	}
	return ps
}

func one(p string, big bool) []found {
	return []found{{Path: p, Mask: 2, big: big}}
}

// TestWindow: the delay counts from the first change; later ones do not extend it,
// and big files have their own.
func TestWindow(t *testing.T) {
	var c collector
	if _, ok := c.due(10*time.Second, 60*time.Second); ok {
		t.Error("nothing is due")
	}
	c.add(at(0), one("a", false))
	c.add(at(5), one("b", false))
	c.add(at(1), one("big", true))
	if due, ok := c.due(10*time.Second, 60*time.Second); !ok || !due.Equal(at(10)) {
		t.Errorf("due %v", due)
	}
	if got := c.take(at(9), 10*time.Second, 60*time.Second, nil); got != nil {
		t.Errorf("too early: %v", got)
	}
	if got := paths(c.take(at(10), 10*time.Second, 60*time.Second, nil)); !reflect.DeepEqual(got, []string{"a", "b"}) {
		t.Errorf("%v", got)
	}
	if due, ok := c.due(10*time.Second, 60*time.Second); !ok || !due.Equal(at(61)) {
		t.Errorf("big: due %v", due)
	}
	c.add(at(20), one("big", false)) // it has become small
	if got := paths(c.take(at(30), 10*time.Second, 60*time.Second, nil)); !reflect.DeepEqual(got, []string{"big"}) || c.len() != 0 {
		t.Errorf("%v", got)
	}
	c.add(at(40), one("grows", false))
	c.add(at(41), one("grows", true))
	if due, ok := c.due(10*time.Second, 60*time.Second); !ok || !due.Equal(at(101)) || c.len() != 1 {
		t.Errorf("it has become big: due %v", due)
	}
}

// TestPutBack: requeued changes are due at once, and newer changes take precedence.
func TestPutBack(t *testing.T) {
	var c collector
	c.add(at(0), []found{{Path: "a", Mask: handler.Delete, Deleted: true}})
	c.requeue([]handler.Change{{Path: "a", Mask: handler.Modify}, {Path: "b", Mask: handler.Modify}})
	got := c.take(at(0), time.Hour, time.Hour, nil)
	want := []handler.Change{{Path: "a", Mask: handler.Delete | handler.Modify, Deleted: true}, {Path: "b", Mask: handler.Modify}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
}

// TestPutAside: a failed change waits separately until its path changes again.
func TestPutAside(t *testing.T) {
	var c collector
	c.add(at(0), one("a", false))
	c.addFailed([]handler.Change{{Path: "a", Mask: 4}, {Path: "b", Mask: 4}, {Path: "c", Mask: 4}})
	c.add(at(1), one("b", true))
	if got := c.take(at(1), 0, time.Hour, nil); !reflect.DeepEqual(got, []handler.Change{{Path: "a", Mask: 6}}) {
		t.Errorf("what changes: %+v", got)
	}
	if got := c.takeFailed(nil); !reflect.DeepEqual(got, []handler.Change{{Path: "c", Mask: 4}}) {
		t.Errorf("what failed: %+v", got)
	}
	if got := c.take(at(1), 0, 0, nil); !reflect.DeepEqual(got, []handler.Change{{Path: "b", Mask: 6}}) || c.len() != 0 {
		t.Errorf("what failed and changed: %+v", got)
	}
}

// TestPauses: they double, and are short again once something succeeds.
func TestPauses(t *testing.T) {
	var f failures
	now := t0
	for _, want := range []time.Duration{1, 2, 4, 8} {
		f.backOff(now, time.Second, maxPause)
		f.backOff(now.Add(time.Millisecond), time.Second, maxPause) // another one meanwhile
		if got := f.retryAt.Sub(now); got != want*time.Second {
			t.Errorf("pause %v, want %d s", got, want)
		}
		now = f.retryAt
	}
	for range 20 {
		f.backOff(now, time.Second, maxPause)
		now = f.retryAt
	}
	if f.pause != maxPause {
		t.Errorf("the longest is %v", f.pause)
	}
	f.backOff(now, time.Second, maxPause)
	if f.resetBackoff(now, time.Second); !f.retryAt.Equal(now.Add(time.Second)) {
		t.Errorf("with new hope: %v", f.retryAt.Sub(now))
	}
	now = f.retryAt
	if f.backOff(now, time.Second, maxPause); !f.retryAt.Equal(now.Add(time.Second)) {
		t.Errorf("after that: %v", f.retryAt.Sub(now))
	}
}

// TestBusy: a path that a running handler has waits; the others go.
func TestBusy(t *testing.T) {
	var c collector
	c.add(at(0), append(one("a", false), one("b", false)...))
	busy := func(ch handler.Change) bool { return ch.Path == "a" }
	if got := paths(c.take(at(1), 0, 0, busy)); !reflect.DeepEqual(got, []string{"b"}) {
		t.Errorf("%v", got)
	}
	if got := paths(c.take(at(1), 0, 0, nil)); !reflect.DeepEqual(got, []string{"a"}) {
		t.Errorf("%v", got)
	}
}

// TestBusyName: the hard links of a file go together, even if one of them is busy.
func TestBusyName(t *testing.T) {
	var c collector
	for _, p := range []string{"a", "b", "other"} {
		f := one(p, false)
		f[0].Linked = p != "other"
		c.add(at(0), f)
	}
	busy := func(ch handler.Change) bool { return ch.Path == "a" }
	if got := paths(c.take(at(1), 0, 0, busy)); !reflect.DeepEqual(got, []string{"other"}) {
		t.Errorf("%v", got)
	}
	if got := paths(c.take(at(1), 0, 0, nil)); !reflect.DeepEqual(got, []string{"a", "b"}) {
		t.Errorf("%v", got)
	}
}

// TestBound: too much to wait becomes a full pass.
func TestBound(t *testing.T) {
	var c collector
	for i := range maxPending + 1 {
		c.add(at(0), one(fmt.Sprint(i), i%2 == 0))
	}
	if !c.overflowed || c.len() != 0 {
		t.Errorf("%d wait", c.len())
	}
}

// TestOwedDeletions: a full pass that deletes nothing by itself is told the deletions that it replaces, unless the path is back.
func TestOwedDeletions(t *testing.T) {
	deletion := func(p string) []found { return []found{{Path: p, Deleted: true}} }
	for owes, want := range map[bool]string{true: "[back false early true late true]", false: "[back false]"} {
		c := collector{owes: owes}
		c.add(at(0), slices.Concat(deletion("early"), deletion("back"), one("edited", false)))
		c.clear() // as when too much waits
		c.add(at(1), deletion("late"))
		listing, _ := c.replaceBy(one("back", false))
		slices.SortFunc(listing, func(a, b found) int { return cmp.Compare(a.Path, b.Path) })
		var got []any
		for _, f := range listing {
			got = append(got, f.Path, f.Deleted)
		}
		if again, _ := c.replaceBy(nil); fmt.Sprint(got) != want || len(again)+c.len() > 0 {
			t.Errorf("owes %v: %v, and then %v", owes, got, again)
		}
	}
}

func TestDeletionsAfterAFullPassLeaveRoom(t *testing.T) {
	var c collector
	listing := one("exists", false)
	for i := range maxPending + 1 {
		listing = append(listing, found{Path: fmt.Sprint(i), Deleted: true})
	}
	lost := c.addDeletions(listing)
	if c.add(at(0), one("later", false)); c.overflowed || c.len() != maxPending/2+1 || lost != maxPending/2+1 {
		t.Errorf("overflowed: %v; %d wait, %d are lost", c.overflowed, c.len(), lost)
	}
}

func TestOverlap(t *testing.T) {
	inHand := []handler.Change{{Path: "a", Deep: true}, {Path: "b/c"}, {Path: "d/e", Deleted: true}}
	for p, want := range map[string]bool{"a": true, "a/x/y": true, "b": false, "b/c": true, "b/c/d": false, "d/e/f": true, "": false, "e": false} {
		if got := overlap(inHand, handler.Change{Path: p}); got != want {
			t.Errorf("overlap with %q: %v", p, got)
		}
	}
	if !overlap(inHand, handler.Change{Path: "b", Deep: true}) {
		t.Error("a whole folder overlaps what is in it")
	}
}

func file(ino uint64, size, mtime int64) pathState {
	return pathState{stat: signature.Stat{Mode: 0o100644, Ino: ino, Size: size, MTime: mtime, CTime: mtime, Inspected: mtime + int64(time.Second)}}
}

func folder(mode uint32, mtime int64) pathState {
	return pathState{stat: signature.Stat{Mode: 0o040000 | mode, Ino: 9, MTime: mtime, CTime: mtime, Inspected: mtime + int64(time.Second)}}
}

// TestTable: the mask follows from a path's old and new state.
func TestTable(t *testing.T) {
	const all = handler.Create | handler.Modify | handler.CloseWrite
	young := file(1, 5, 2)
	young.stat.Inspected = 3
	chowned := file(1, 5, 2)
	chowned.stat.CTime++
	for _, tt := range []struct {
		name        string
		before, now pathState
		want        uint32
	}{
		{"new", pathState{}, file(1, 5, 1), all},
		{"new and empty", pathState{}, file(1, 0, 1), handler.Create},
		{"new folder", pathState{}, folder(0o755, 1), handler.Create | handler.Folder},
		{"as it was", file(1, 5, 2), file(1, 5, 2), 0},
		{"too young to tell", young, file(1, 5, 2), handler.Modify | handler.CloseWrite},
		{"written", file(1, 5, 2), file(1, 5, 3), handler.Modify | handler.CloseWrite},
		{"replaced", file(1, 5, 2), file(2, 5, 2), handler.Modify | handler.CloseWrite},
		{"facts", file(1, 5, 2), chowned, handler.Attrib},
		{"names came", folder(0o755, 1), folder(0o755, 2), 0},
		{"mode of a folder", folder(0o755, 1), folder(0o700, 1), handler.Attrib},
		{"another type", file(1, 5, 2), folder(0o755, 2), handler.Delete | handler.Create | handler.Folder},
	} {
		tab := newTable()
		if tt.before != (pathState{}) {
			tab.set("d/p", tt.before)
		}
		if got := tab.set("d/p", tt.now); got != tt.want {
			t.Errorf("%s: %#x, want %#x", tt.name, got, tt.want)
		}
	}
	tab := newTable()
	for _, p := range []string{"d", "d/e"} {
		tab.set(p, folder(0o755, 1))
	}
	tab.set("d/f", file(1, 1, 1))
	tab.set("d/e/g", file(1, 1, 1))
	tab.set("dx", file(1, 1, 1))
	gone := map[string]bool{}
	tab.remove("d", func(p string, _ pathState) { gone[p] = true })
	if want := map[string]bool{"d": true, "d/e": true, "d/f": true, "d/e/g": true}; !reflect.DeepEqual(gone, want) {
		t.Errorf("gone: %v", gone)
	}
	tab.each("", func(p string) {
		if p != "dx" {
			t.Errorf("%s is left", p)
		}
	})
}

// TestTableBound: what does not fit is always new, and what goes makes room.
func TestTableBound(t *testing.T) {
	tab := newTable()
	tab.max = 3
	tab.set("d", folder(0o755, 1))
	for _, p := range []string{"d/a", "d/b", "d/c", "d/c"} {
		if mask := tab.set(p, file(1, 0, 1)); mask != handler.Create {
			t.Errorf("%s: mask %d", p, mask)
		}
	}
	if mask := tab.set("d/b", file(1, 0, 1)); mask != 0 || !tab.full || tab.n != 3 {
		t.Errorf("what fits: mask %d, full %v, %d paths", mask, tab.full, tab.n)
	}
	tab.remove("d/a", func(string, pathState) {})
	tab.set("d/c", file(1, 0, 1))
	if mask := tab.set("d/c", file(1, 0, 1)); mask != 0 {
		t.Errorf("with room again: mask %d", mask)
	}
	if tab.removeBeneath("d", func(string, pathState) {}); tab.n != 1 {
		t.Errorf("with the folder emptied: %d paths", tab.n)
	}
}
