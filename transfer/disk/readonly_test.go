package disk

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// asOwner runs a story with no more rights than a file's owner has.
func asOwner(t *testing.T, story func()) {
	t.Helper()
	withoutCaps(t, story, unix.CAP_DAC_OVERRIDE, unix.CAP_DAC_READ_SEARCH)
}

// readOnly returns s as ours, without the permission to write.
func readOnly(s signature.Signature) signature.Signature {
	s.UID, s.GID, s.Mode = uint32(os.Geteuid()), uint32(os.Getegid()), s.Mode&^0o222
	return s
}

func (b *bench) wantMode(p string, want os.FileMode) {
	b.t.Helper()
	st, err := os.Lstat(b.at(p))
	must(b.t, err)
	if got := st.Mode().Perm(); got != want {
		b.t.Errorf("%s has mode %o, want %o", p, got, want)
	}
}

// change applies a target to whatever is at p.
func (b *bench) change(p string, target signature.Signature, c Content) {
	b.t.Helper()
	l := b.inspectPath(p)
	b.one(Done, Apply{Path: signature.Path(p), Target: target, Expect: l.Sig, Stat: l.Stat, Content: c})
}

func TestReadOnlyFolders_I1(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		asOwner(t, func() {
			folder := readOnly(kind(signature.Folder))
			b.change("d", folder, Content{})
			b.change("d/f", readOnly(file("one")), b.stage("x", "one"))
			tagged := readOnly(file("two"))
			b.change("d/f", tagged, b.stage("x", "two"))
			tagged.Xattrs = signature.EncodeXattrs([]signature.Xattr{{Name: "user.k", Value: "v"}})
			b.change("d/f", tagged, Content{})
			b.change("d/f", readOnly(file("two")), Content{})
			b.change("d/f", folder, Content{})
			b.change("d/f", readOnly(file("")), Content{})
			b.change("d/f", gone, Content{})
			b.change("d/e", folder, Content{})
			b.change("d/e", gone, Content{})
			if got := b.inspectPath("d").Sig; got != folder {
				t.Errorf("d shows %+v, want %+v", got, folder)
			}
		})
		b.clean()
		if notes, err := os.ReadDir(b.at(filepath.Join(signature.Private, writable))); err != nil || len(notes) > 0 {
			t.Errorf("notes left: %v, %v", notes, err)
		}
	})
}

func TestReadOnlyFoldersInTheConflictStore_I9(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		must(t, os.MkdirAll(b.at("c/sub"), 0o555))
		b.write("c/sub/ours", "ours")
		b.write("c/sub/cache.tmp", "ignored")
		folder := readOnly(kind(signature.Folder))
		asOwner(t, func() {
			out, err := b.swap(t.Context(), b.swapOf(SwapItem{Path: "c", Target: folder}, SwapItem{Path: "c/sub", Target: folder}))
			must(t, err)
			if got := b.read("c/sub/cache.tmp"); got != "ignored" {
				t.Errorf("the ignored file has %q", got)
			}
			for _, p := range []string{"c", "c/sub", filepath.Join(signature.Private, conflicts, out.Kept, content, "sub")} {
				b.wantMode(p, 0o555)
			}
			must(t, b.tree.RemoveConflict(out.Kept))
		})
	})
}

// A crash is played by doing again what was done up to that step.
func TestModesAreRestoredAfterACrash_I10(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		folder := readOnly(kind(signature.Folder))
		b.change("d", folder, Content{})
		notes, left := b.at(filepath.Join(signature.Private, writable)), filepath.Join(t.TempDir(), writable)
		failpoint = func(step string, _ signature.Path) {
			if step == "written" {
				tool(t, "cp", "-a", notes, left)
			}
		}
		asOwner(t, func() { b.change("d/e", folder, Content{}) })
		for _, c := range []struct{ found, want os.FileMode }{{0o755, 0o555}, {0o750, 0o750}} { // the second is a user's
			tool(t, "cp", "-aT", left, notes)
			must(t, os.Chmod(b.at("d"), 0o755))
			must(t, os.Chmod(b.at("d/e"), c.found))
			asOwner(t, func() { must(t, b.tree.RestoreModes()) })
			b.wantMode("d", 0o555)
			b.wantMode("d/e", c.want)
			if notes, err := os.ReadDir(notes); err != nil || len(notes) > 0 {
				t.Errorf("notes left: %v, %v", notes, err)
			}
		}
	})
}

func TestNoInspectionSeesAFolderWritable_I3(t *testing.T) {
	b := newBench(t, t.TempDir(), SyncEach)
	b.change("d", readOnly(kind(signature.Folder)), Content{})
	t.Cleanup(func() { must(t, os.Chmod(b.at("d"), 0o700)) })
	seen := make(chan signature.Inspection, 1)
	failpoint = func(step string, _ signature.Path) {
		if step == "writable" {
			go func() { seen <- b.root.Inspect(t.Context(), "d", signature.Signature{}, signature.Stat{}) }()
			time.Sleep(100 * time.Millisecond) // time to look too early; a slow machine can only miss the fault
		}
	}
	asOwner(t, func() { b.change("d/f", readOnly(file("")), Content{}) })
	if l := <-seen; l.Err == nil && l.Sig.Mode != 0o555 {
		t.Errorf("the inspection has found mode %o", l.Sig.Mode)
	}
}

// If an exchange that was made counted as failed, the displaced file would be deleted as the prepared one.
func TestExchangeCountsThoughItsNoteStays_I2(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		b.change("d", readOnly(kind(signature.Folder)), Content{})
		b.change("d/f", readOnly(file("one")), b.stage("x", "one"))
		notes := b.at(filepath.Join(signature.Private, writable))
		failpoint = func(step string, _ signature.Path) {
			if step == "written" {
				must(t, os.Chmod(notes, 0o500))
			}
		}
		l := b.inspectPath("d/f")
		a := Apply{Path: "d/f", Target: readOnly(file("two")), Expect: l.Sig, Stat: l.Stat, Content: b.stage("x", "two"), Keep: "case"}
		asOwner(t, func() { b.one(Done, a) })
		if k := b.kept(); len(k) != 1 || k[0].Sig.Hash != l.Sig.Hash {
			t.Errorf("kept %+v", k)
		}
		b.wantMode("d", 0o555)
	})
}
