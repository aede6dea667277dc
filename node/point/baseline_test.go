package point

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/inspect"
)

// A busyUnit is the folder u with symlinks and folders in it, and an index that lags behind.
type busyUnit struct {
	t         *testing.T
	rng       *rand.Rand
	root      *inspect.Root
	ix        *index.Store
	paths     []signature.Path // all that may exist
	changes   int
	meanwhile func() // before each turn of the loop
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newBusyUnit(t *testing.T, seed uint64) *busyUnit {
	u := &busyUnit{t: t, rng: rand.New(rand.NewPCG(seed, 1)), paths: []signature.Path{"u"}, meanwhile: func() {}}
	var err error
	u.root, err = inspect.OpenRoot(t.TempDir(), inspect.RootConfig{})
	must(t, err)
	u.ix, err = index.Open(t.TempDir(), index.Proof{})
	must(t, err)
	t.Cleanup(func() { u.root.Close(); u.ix.Close() })
	for i := 0; len(u.paths) < 85; i++ {
		for _, name := range []signature.Path{"a", "a-b", "b", "c"} { // a-b sorts between a and what is in it
			u.paths = append(u.paths, u.paths[i]+"/"+name)
		}
	}
	for range 100 {
		u.change()
	}
	for _, p := range u.paths {
		u.record(u.inspect(p))
	}
	return u
}

func (u *busyUnit) Index() *index.Store { return u.ix }

func (u *busyUnit) Call(_ context.Context, f func()) error {
	u.meanwhile()
	f()
	return nil
}

// change makes or deletes something. Each symlink has another length, since ctimes are too coarse here.
func (u *busyUnit) change() signature.Path {
	p := u.paths[1+u.rng.IntN(len(u.paths)-1)]
	at := filepath.Join(u.root.Dir(), string(p))
	if os.MkdirAll(filepath.Dir(at), 0o755) != nil {
		return p // a symlink is in the way
	}
	must(u.t, os.RemoveAll(at))
	if u.changes++; u.rng.IntN(4) < strings.Count(string(p), "/") {
		must(u.t, os.Symlink(strings.Repeat("x/", u.changes), at))
	}
	return p
}

func (u *busyUnit) inspect(p signature.Path) signature.Inspection {
	l := u.root.Inspect(u.t.Context(), p, signature.Signature{}, signature.Stat{})
	must(u.t, l.Err)
	return l
}

func (u *busyUnit) record(l signature.Inspection) {
	r := signature.Record{Path: l.Path}
	if l.Sig.Exists() {
		r.Applied.Form, r.OnDisk, r.Stat = signature.Local, l.Sig, l.Stat
		r.Stat.Inspected += int64(time.Minute)
	}
	u.ix.Put(r)
	must(u.t, u.ix.Err())
}

func (u *busyUnit) run() {
	for range 2 {
		if p := u.change(); u.rng.IntN(2) == 0 {
			u.record(u.inspect(p))
		}
	}
}

func (u *busyUnit) freeze() *View {
	ctx, v := u.t.Context(), NewView("u", "")
	v.base = newBaseline(u, "u", Sync{})
	v.base.page = 3
	must(u.t, v.base.load(ctx))
	must(u.t, u.Call(ctx, v.base.seal))
	u.meanwhile()
	must(u.t, v.Walk(ctx, u.root, func(signature.Path, bool) bool { return false }))
	must(u.t, v.Copy(ctx, u.root, nil))
	return v
}

func isNotIgnored(signature.Path) bool { return false }

// Disk and index change between any two pages, before the freeze and after it.
func TestViewIsTheMomentOfTheFreeze_I9(t *testing.T) {
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			u, ctx := newBusyUnit(t, seed), t.Context()
			u.meanwhile = u.run
			v, frozen := u.freeze(), map[signature.Path]signature.Signature{}
			for _, p := range u.paths {
				frozen[p] = u.inspect(p).Sig
			}
			u.run()
			must(t, v.findMissing(ctx, isNotIgnored))
			u.meanwhile = func() {}
			for _, p := range v.differs() {
				u.record(v.Inspect(ctx, p, nil))
			}
			for p, want := range frozen {
				r, _ := u.ix.Get(p)
				if got := v.Inspect(ctx, p, nil).Sig; got != want || r.OnDisk != want && (want.Exists() || r.OnDisk.Exists()) {
					t.Errorf("%s was %v; the view has %v, and the index %v", p, want, got, r.OnDisk)
				}
			}
			if left := v.differs(); len(left) > 0 {
				t.Errorf("%q still differ", left)
			}
		})
	}
}

func TestViewHoldsNothingOfAnIdleUnit_I12(t *testing.T) {
	u := newBusyUnit(t, 1)
	v := u.freeze()
	u.meanwhile = func() { t.Error("the index is read again") }
	must(t, v.findMissing(t.Context(), isNotIgnored))
	u.meanwhile = func() {}
	v.base.close(t.Context())
	if u.record(u.inspect("u")); len(v.entries)+len(v.base.kept)+len(v.differs()) > 0 {
		t.Errorf("it has %v, and its baseline %v", v.entries, v.base.kept)
	}
}

func TestBaselineTrustsARecentFileOnceItIsReread_I9(t *testing.T) {
	const s = int64(time.Second)
	b := newBaseline(nil, "", Sync{Clean: 10 * s, Began: 20 * s, End: 21 * s})
	stats := map[signature.Path]signature.Stat{}
	hashed := func(p signature.Path, changed, at int64) {
		stats[p] = signature.Stat{Ino: uint64(changed), CTime: changed*s + 1, Inspected: at * s}
		b.Changed(signature.Record{}, signature.Record{Path: p, OnDisk: signature.Signature{Type: signature.File}, Stat: stats[p]})
	}
	hashed("old", 5, 6)
	hashed("reread", 15, 16)
	hashed("unread", 15, 16)
	hashed("new", 22, 23)
	hashed("reread", 15, 22)
	if got := b.nextUnread(); !slices.Equal(got, []signature.Path{"reread", "unread"}) {
		t.Errorf("%q are read again", got)
	}
	if hashed("unread", 14, 16); len(b.nextUnread()) != 1 {
		t.Error("another file at the same path is not read again")
	}
	if got := slices.Sorted(slices.Values(b.untrustedFiles())); !slices.Equal(got, []signature.Path{"new", "unread"}) {
		t.Errorf("%q are read during a freeze", got)
	}
	b.seal()
	for p, m := range stats {
		if got := b.confirm(p, m); got != (p == "old" || p == "reread") {
			t.Errorf("%s is trusted: %v", p, got)
		}
	}
}
