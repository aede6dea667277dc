package keep

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/disk"
)

func TestSurplus(t *testing.T) {
	const ran = 1000 * time.Hour
	now := time.Unix(1e9, 0)
	entry := func(id string, age time.Duration, size int64) disk.Conflict {
		k := disk.Conflict{ID: id, Sig: signature.Signature{Type: signature.File}, Size: size}
		k.Note.When, k.Note.Ran = now.Add(-age).UnixNano(), ran-age
		return k
	}
	lost := disk.Conflict{ID: "lost"} // without a description
	const mib = 1 << 20
	stepped := entry("stepped", 2*time.Minute, 10) // kept while the clock was wrong
	stepped.Note.When = now.Add(2 * time.Hour).UnixNano()
	unknown := entry("unknown", 0, 10)
	unknown.Note.When, unknown.Note.Ran = now.Add(3*time.Hour).UnixNano(), 0
	kept := []disk.Conflict{stepped, unknown, entry("new", time.Minute, mib), entry("old", 48*time.Hour, mib), lost, entry("mid", time.Hour, 3*mib), entry("ahead", -time.Hour, 10)}
	for _, c := range []struct {
		age  time.Duration
		size int64
		want string
	}{
		{0, 0, ""},
		{24 * time.Hour, 0, "old "},
		{30 * time.Minute, 0, "old mid "},
		{time.Nanosecond, 0, "old mid new stepped "},
		{0, 6 * mib, ""},
		{0, 5 * mib, "old "},
		{24 * time.Hour, 3 * mib, "old mid "},
		{0, 1, "old mid new ahead stepped unknown "},
	} {
		got := ""
		for _, k := range surplus(kept, ran, c.age, c.size) {
			got += k.ID + " "
		}
		if got != c.want {
			t.Errorf("age %v, size %d: drops %q, want %q", c.age, c.size, got, c.want)
		}
	}
}

// A unit's variant counts with all that is in it, but not on its first day: it would be gone
// before anybody had looked at it.
func TestSurplusVariants(t *testing.T) {
	const ran = 1000 * time.Hour
	entry := func(id string, typ signature.Type, age time.Duration) disk.Conflict {
		return disk.Conflict{ID: id, Sig: signature.Signature{Type: typ}, Size: 1 << 30, Note: disk.Note{When: int64(ran - age), Ran: ran - age}}
	}
	kept := []disk.Conflict{
		entry("today", signature.Folder, time.Hour), entry("yesterday", signature.Folder, 25*time.Hour), entry("before", signature.Folder, 50*time.Hour), entry("file", signature.File, time.Minute),
	}
	for size, want := range map[int64]string{4 << 30: "", 5 << 29: "before ", 3 << 29: "before yesterday ", 1 << 20: "before yesterday file "} {
		got := ""
		for _, k := range surplus(kept, ran, 0, size) {
			got += k.ID + " "
		}
		if got != want {
			t.Errorf("size %d: drops %q, want %q", size, got, want)
		}
	}
	if old := surplus(kept, ran, 30*time.Minute, 0); len(old) != 3 {
		t.Errorf("by age drops %d", len(old))
	}
}

// What empty files have replaced goes after a week, and before what lost in a conflict; of a
// file that was emptied again and again one content an hour stays.
func TestSurplusEmptied(t *testing.T) {
	const ran = 1000 * time.Hour
	entry := func(id, kase string, age time.Duration) disk.Conflict {
		return disk.Conflict{ID: id, Case: kase, Path: "p", Size: 1 << 30, Note: disk.Note{When: int64(ran - age), Ran: ran - age}}
	}
	kept := []disk.Conflict{
		entry("lost", "x", 200*time.Hour), entry("week", EmptiedCase, 169*time.Hour), entry("day", EmptiedCase, 24*time.Hour),
		entry("soon after", EmptiedCase, 24*time.Hour-time.Minute), entry("hour", EmptiedCase, 23*time.Hour), entry("now", EmptiedCase, time.Minute), entry("just now", EmptiedCase, time.Second),
	}
	for size, want := range map[int64]string{0: "week soon after ", 5 << 29: "week day soon after hour now "} {
		got := ""
		for _, k := range surplus(kept, ran, 180*24*time.Hour, size) {
			got += k.ID + " "
		}
		if got != want {
			t.Errorf("size %d: drops %q, want %q", size, got, want)
		}
	}
}

// What is kept is looked over again when the first of it is due.
func TestDue(t *testing.T) {
	kept := []disk.Conflict{{Note: disk.Note{Ran: time.Hour}}, {Note: disk.Note{Ran: 2 * time.Hour}}, {}}
	for _, c := range []struct{ ran, age, want time.Duration }{
		{2 * time.Hour, 0, retainRest},
		{2 * time.Hour, 24 * time.Hour, 23 * time.Hour},
		{2 * time.Hour, time.Hour + 5*time.Minute, 5 * time.Minute},
		{2 * time.Hour, time.Hour, retainSoonest},
		{2 * time.Hour, time.Minute, time.Minute}, // the older one is needed, and stays
	} {
		if got := due(kept, c.ran, c.age); got != c.want {
			t.Errorf("after %v, kept for %v: due in %v, want %v", c.ran, c.age, got, c.want)
		}
	}
}

// Until the time that due names, a review would drop nothing. Emptied files may wait for retainLatest.
func TestNothingIsSurplusBeforeDue(t *testing.T) {
	random, changed := rand.New(rand.NewPCG(1, 2)), 0
	hours := func(n int) time.Duration { return time.Duration(random.Int64N(int64(n) * int64(time.Hour))) }
	for range 5000 {
		ran, age, size := 200*time.Hour, hours(3)*time.Duration(random.IntN(100)), random.Int64N(4)<<20
		var kept []disk.Conflict
		for i := range 1 + random.IntN(4) {
			k := disk.Conflict{ID: strconv.Itoa(i), Case: []string{"c", EmptiedCase}[random.IntN(2)], Size: random.Int64N(2 << 20)}
			k.Note.Ran = ran - hours([]int{2, 30, 190}[random.IntN(3)])
			k.Note.When, k.Sig.Type = int64(k.Note.Ran), []signature.Type{signature.File, signature.Folder}[random.IntN(2)]
			kept = append(kept, k)
		}
		next := due(kept, ran, age)
		if len(surplus(kept, ran, age, size)) > 0 || next <= retainLatest {
			continue
		}
		if early := surplus(kept, ran+next-time.Second, age, size); len(early) > 0 {
			t.Fatalf("%+v is surplus before %v", early, next)
		}
		changed += len(surplus(kept, ran+next+time.Second, age, size))
	}
	if changed < 100 {
		t.Errorf("only %d entries became surplus", changed)
	}
}

// What was pinned is never surplus; a folder of pins that cannot be read drops nothing.
func TestPinned(t *testing.T) {
	dir := t.TempDir()
	tr := New(&shell.Tree{Name: "w", Node: shelltest.Node{StateDir: dir}}, nil)
	id := signature.Case{1, 2, 3, 4, 5, 6, 7}
	kept := []disk.Conflict{{ID: "x/1", Case: "x"}, {ID: "unit-010203040506/1", Case: SplitCaseName(id)}}
	if got, err := tr.unpinned(kept); err != nil || len(got) != 2 {
		t.Errorf("nothing is pinned: %+v, %v", got, err)
	}
	for range 2 {
		if err := tr.Pin(id); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := tr.unpinned(kept); err != nil || len(got) != 1 || got[0].Case != "x" || len(kept) != 2 {
		t.Errorf("%+v, %v", got, err)
	}
	for _, left := range [][]disk.Conflict{kept, kept[:1]} {
		if err := tr.unpin("x", kept[1:]); err != nil { // which was not pinned
			t.Error(err)
		}
		if err := tr.unpin(SplitCaseName(id), left); err != nil {
			t.Error(err)
		}
		if got, err := tr.unpinned(kept); err != nil || len(got) != 3-len(left) {
			t.Errorf("with %d left: %+v, %v", len(left), got, err)
		}
	}
	if err := os.RemoveAll(tr.pinnedDir()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(tr.pinnedDir(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := tr.unpinned(kept); err == nil {
		t.Errorf("%+v", got)
	}
	if err := tr.Pin(id); err == nil {
		t.Error("pinned in a file")
	}
}
