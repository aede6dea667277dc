package disk

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// swapOf is the swap of folder c by what items say, by path.
func (b *bench) swapOf(items ...SwapItem) Swap {
	return Swap{Path: "c", Items: items, Keep: "unit-1"}
}

type swapped struct {
	*PreparedSwap
	Kept string
}

// swap prepares a swap, and exchanges it if it can be.
func (b *bench) swap(ctx context.Context, s Swap) (out swapped, err error) {
	if out.PreparedSwap, err = b.tree.PrepareSwap(ctx, s); err == nil && len(out.NoContent) == 0 {
		out.Kept, err = b.tree.Exchange(ctx, out.PreparedSwap, Note{Why: "test"})
	}
	return out, err
}

func folderOf(p string) SwapItem {
	return SwapItem{Path: signature.Path(p), Target: kind(signature.Folder)}
}

// A folder is replaced whole: what stays is copied, what is new comes from staging, names
// that are linked are linked, and what was there is kept with what nobody had seen.
func TestSwap_I9(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		must(t, os.MkdirAll(b.at("c/sub"), 0o755))
		b.write("c/same", "the same")
		b.write("c/sub/ours", "ours")
		same := file("the same")
		items := []SwapItem{
			folderOf("c"),
			{Path: "c/link", Target: same, Content: Content{CopyFrom: "c/same"}},
			{Path: "c/same", Target: same, LinkTo: "c/link"},
			folderOf("c/sub"),
			{Path: "c/sub/theirs", Target: file("theirs"), Content: b.stage("theirs", "theirs")},
		}
		b.write("c/unseen", "nobody has looked at this")
		b.write("c/sub/cache.tmp", "left out of replication")
		must(t, os.MkdirAll(b.at("c/sub/of.cache"), 0o755))
		b.write("c/sub/of.cache/x", "left out with its folder")
		before := b.inspectPath("c/sub")
		out, err := b.swap(t.Context(), b.swapOf(items...))
		must(t, err)
		if got := b.read("c/sub/theirs") + b.read("c/link"); got != "theirsthe same" {
			t.Errorf("reads %q", got)
		}
		if x, y := b.inspectPath("c/link"), b.inspectPath("c/same"); x.Stat.Ino != y.Stat.Ino || x.Sig != same {
			t.Errorf("%+v and %+v are to be linked", x, y)
		}
		if got := b.read("c/sub/of.cache/x"); got != "left out with its folder" {
			t.Errorf("the ignored folder has %q", got)
		}
		if got := b.read("c/sub/cache.tmp"); got != "left out of replication" {
			t.Errorf("what is left out of replication: %q", got)
		}
		if _, err := os.Lstat(b.at("c/unseen")); err == nil {
			t.Error("the variants are mixed")
		}
		if l := b.inspectPath("c"); l.Sig.Metadata != items[0].Target.Metadata {
			t.Errorf("the folder itself has %+v", l.Sig)
		}
		if l := b.inspectPath("c/sub"); l.Sig.Metadata != items[3].Target.Metadata {
			t.Errorf("folder has %+v", l.Sig)
		}
		kept, err := b.tree.Conflict(out.Kept)
		must(t, err)
		for p, want := range map[string]string{"same": "the same", "sub/ours": "ours", "unseen": "nobody has looked at this"} {
			got, err := os.ReadFile(filepath.Join(kept.File, p))
			if err != nil || string(got) != want {
				t.Errorf("kept %s: %q, %v", p, got, err)
			}
		}
		if fi, err := os.Stat(filepath.Join(kept.File, "sub")); err != nil || fi.ModTime().UnixNano() != before.Sig.MTime {
			t.Errorf("the displaced folder's time has moved: %v, %v", fi.ModTime(), err)
		}
		if kept.Size < 3*512 || kept.Size > 1<<20 {
			t.Errorf("takes %d bytes", kept.Size)
		}
		must(t, b.tree.EndSwaps()) // nothing is left to end
		if _, err := b.tree.Conflict(out.Kept); err != nil {
			t.Error(err)
		}
	})
}

// A name may be as long as the file system allows, and be what the name of another would
// become while it is copied.
func TestSwapOfLongNames_I9(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		long := strings.Repeat("n", 255)
		must(t, os.Mkdir(b.at("c"), 0o755))
		items := []SwapItem{folderOf("c")}
		for _, name := range []string{"f.part", "f", long} {
			b.write("c/"+name, name)
			p := signature.Path("c/" + name)
			items = append(items, SwapItem{Path: p, Target: file(name), Content: Content{CopyFrom: p}})
		}
		_, err := b.swap(t.Context(), b.swapOf(items...))
		must(t, err)
		for _, name := range []string{"f.part", "f", long} {
			if got := b.read("c/" + name); got != name {
				t.Errorf("%.10s reads %q", name, got)
			}
		}
	})
}

// Where a content is not what it was said to be, nothing is exchanged and nothing kept.
func TestSwapOfALostContent_I9(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		must(t, os.Mkdir(b.at("c"), 0o755))
		b.write("c/f", "changed meanwhile")
		out, err := b.swap(t.Context(), b.swapOf(folderOf("c"),
			SwapItem{Path: "c/f", Target: file("as it was"), Content: Content{CopyFrom: "c/f"}},
			SwapItem{Path: "c/g", Target: file("as it was"), LinkTo: "c/f"},
			SwapItem{Path: "c/h", Target: file("staged"), Content: b.stage("h", "staged")}))
		must(t, err)
		if len(out.NoContent) != 1 || out.NoContent[0] != "c/f" || len(out.Spent) != 1 || out.Spent[0] != "c/h" || out.Kept != "" {
			t.Errorf("%+v", out)
		}
		if got := b.read("c/f"); got != "changed meanwhile" {
			t.Errorf("reads %q", got)
		}
		if all, err := b.tree.Conflicts(""); err != nil || len(all) > 0 {
			t.Errorf("kept %+v, %v", all, err)
		}
	})
}

// A folder comes where none was, and goes where none shall be.
func TestSwapOfNothing_I9(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		out, err := b.swap(t.Context(), b.swapOf(folderOf("c")))
		must(t, err)
		if l := b.inspectPath("c"); l.Sig.Type != signature.Folder || out.Kept != "" {
			t.Errorf("%+v, kept %q", l.Sig, out.Kept)
		}
		b.write("c/f", "to be kept")
		out, err = b.swap(t.Context(), b.swapOf())
		must(t, err)
		kept, err := b.tree.Conflict(out.Kept)
		must(t, err)
		if got, err := os.ReadFile(filepath.Join(kept.File, "f")); err != nil || string(got) != "to be kept" {
			t.Errorf("kept %q, %v", got, err)
		}
		if _, err := os.Lstat(b.at("c")); err == nil {
			t.Error("it is still there")
		}
	})
}

// What a crash has left is told apart by the inode in its name.
func TestEndSwaps_I9_I10(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		entry := func(name, ino string, f string) string {
			e, err := b.tree.newEntry("unit-1", "c", kind(signature.Folder), Note{})
			must(t, err)
			defer e.dir.Close()
			dir := b.at(".clsync/conflicts/" + e.id + "/" + name)
			must(t, os.Mkdir(dir, 0o755))
			must(t, os.WriteFile(dir+"/f", []byte(f), 0o644))
			if ino == "own" {
				pin, err := pinAt(e.dir, name)
				must(t, err)
				m, err := inspect.Fstat(pin)
				must(t, err)
				pin.Close()
				ino = strconv.FormatUint(m.Ino, 10)
			}
			if ino != "" {
				must(t, os.Rename(dir, filepath.Join(filepath.Dir(dir), ready+ino)))
			}
			return e.id
		}
		half := entry(building, "", "half made")
		unused := entry("x", "own", "ready and never exchanged")
		displaced := entry("y", "1", "what stood there")
		must(t, b.tree.EndSwaps())
		for _, id := range []string{half, unused} {
			if _, err := os.Lstat(b.at(".clsync/conflicts/" + id)); err == nil {
				t.Errorf("%s is still there", id)
			}
		}
		c, err := b.tree.Conflict(displaced)
		must(t, err)
		if got, err := os.ReadFile(filepath.Join(c.File, "f")); err != nil || string(got) != "what stood there" {
			t.Errorf("%q, %v", got, err)
		}
	})
}

// After a crash right behind the exchange, or in the middle of what follows it, what is left
// out of replication goes to the new folder, unless it was made there again.
func TestEndSwapsLeftOut_I9_I10(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		must(t, os.MkdirAll(b.at("c/sub"), 0o755))
		b.write("c/sub/cache.tmp", "left out of replication")
		must(t, os.MkdirAll(b.at("c/sub/of.cache"), 0o755))
		b.write("c/sub/of.cache/x", "left out with its folder")
		b.write("c/again.tmp", "the old one")
		b.write("c/f", "what stood there")
		e, err := b.tree.newEntry("unit-1", "c", kind(signature.Folder), Note{})
		must(t, err)
		defer e.dir.Close()
		entry := b.at(".clsync/conflicts/" + e.id)
		must(t, os.MkdirAll(filepath.Join(entry, building, "sub"), 0o755))
		pin, err := pinAt(e.dir, building)
		must(t, err)
		m, err := inspect.Fstat(pin)
		must(t, err)
		pin.Close()
		name := ready + strconv.FormatUint(m.Ino, 10)
		must(t, os.Rename(filepath.Join(entry, building), filepath.Join(entry, name)))
		must(t, unix.Renameat2(unix.AT_FDCWD, filepath.Join(entry, name), unix.AT_FDCWD, b.at("c"), unix.RENAME_EXCHANGE))
		b.write("c/again.tmp", "made again")
		must(t, b.tree.EndSwaps())
		if got := b.read("c/sub/of.cache/x"); got != "left out with its folder" {
			t.Errorf("the ignored folder has %q", got)
		}
		if got := b.read("c/sub/cache.tmp"); got != "left out of replication" {
			t.Errorf("what is left out of replication: %q", got)
		}
		if got := b.read("c/again.tmp"); got != "made again" {
			t.Errorf("what was made again: %q", got)
		}
		c, err := b.tree.Conflict(e.id)
		must(t, err)
		for p, want := range map[string]string{"f": "what stood there", "again.tmp": "the old one"} {
			if got, err := os.ReadFile(filepath.Join(c.File, p)); err != nil || string(got) != want {
				t.Errorf("kept %s: %q, %v", p, got, err)
			}
		}
		if _, err := os.Lstat(filepath.Join(c.File, "sub/cache.tmp")); err == nil {
			t.Error("it is kept as well")
		}
	})
}

// Where another folder stands by now, a crash's leftovers are not put into it.
func TestEndSwapsOfAnother_I9_I10(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		must(t, os.Mkdir(b.at("c"), 0o755))
		e, err := b.tree.newEntry("unit-1", "c", kind(signature.Folder), Note{})
		must(t, err)
		defer e.dir.Close()
		left := b.at(".clsync/conflicts/" + e.id + "/" + ready + "1")
		must(t, os.Mkdir(left, 0o755))
		must(t, os.WriteFile(left+"/cache.tmp", []byte("left out"), 0o644))
		must(t, b.tree.EndSwaps())
		if _, err := os.Lstat(b.at("c/cache.tmp")); err == nil {
			t.Error("a folder that is not the new one was changed")
		}
		if _, err := os.Lstat(b.at(".clsync/conflicts/" + e.id + "/content/cache.tmp")); err != nil {
			t.Error(err)
		}
	})
}

// The tree as one: what is in its root is replaced name by name. Whenever that is cut
// short, it goes on until one variant stands there whole, and the other is kept whole.
func TestSwapRoot_I9_I10(t *testing.T) { swapRootInterrupted(t, 6) }

func TestSwapRootWithoutFlags_I9_I10(t *testing.T) {
	without(t)
	swapRootInterrupted(t, 9) // three names are parked
}

func TestSwapRootKeepsFolderTimes_I9(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		ours, theirs := time.Unix(1e9, 0), folderOf("both")
		must(t, errors.Join(os.Mkdir(b.at("both"), 0o755), os.Chtimes(b.at("both"), ours, ours)))
		_, err := b.swap(t.Context(), Swap{Keep: "unit-1", Items: []SwapItem{theirs}})
		must(t, err)
		kept, err := b.tree.Conflicts("")
		must(t, err)
		for path, want := range map[string]time.Time{b.at("both"): time.Unix(0, theirs.Target.MTime), filepath.Join(kept[0].File, "both"): ours} {
			fi, err := os.Stat(path)
			if must(t, err); !fi.ModTime().Equal(want) {
				t.Errorf("%s has the time %v, not %v", path, fi.ModTime(), want)
			}
		}
	})
}

// killAt runs f up to the first failpoint that when accepts.
func killAt(when func(step string) bool, f func()) {
	type killed struct{}
	failpoint = func(step string, _ signature.Path) {
		if when(step) {
			panic(killed{})
		}
	}
	defer func() {
		failpoint = func(string, signature.Path) {}
		if r := recover(); r != nil && r != (killed{}) {
			panic(r)
		}
	}()
	f()
}

func swapRootInterrupted(t *testing.T, steps int) {
	theirs := map[string]string{"both": "theirs", "new/deep": "theirs", "now-a-folder/f": "theirs", "now-a-file": "theirs", "left-out.tmp": "stays"}
	ours := map[string]string{"both": "ours", "gone/deep": "ours", "now-a-folder": "ours", "now-a-file/f": "ours", "unseen": "ours"}
	read := func(t *testing.T, dir string) map[string]string {
		all := map[string]string{}
		must(t, filepath.WalkDir(dir, func(p string, e os.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				if err == nil && e.Name() == ".clsync" {
					return filepath.SkipDir
				}
				return err
			}
			b, err := os.ReadFile(p)
			all[strings.TrimPrefix(p, dir+"/")] = string(b)
			return err
		}))
		return all
	}
	for stop := 1; stop <= steps+1; stop++ {
		onEach(t, false, func(t *testing.T, b *bench) {
			for p, text := range ours {
				must(t, os.MkdirAll(filepath.Dir(b.at(p)), 0o755))
				b.write(p, text)
			}
			b.write("left-out.tmp", "stays")
			s := Swap{Keep: "unit-1"}
			for _, p := range []string{"both", "new", "new/deep", "now-a-file", "now-a-folder", "now-a-folder/f"} {
				if _, is := theirs[p]; is {
					s.Items = append(s.Items, SwapItem{Path: signature.Path(p), Target: file("theirs"), Content: b.stage(strings.ReplaceAll(p, "/", "-"), "theirs")})
				} else {
					s.Items = append(s.Items, folderOf(p))
				}
			}
			step := 0
			killAt(func(string) bool { step++; return step == stop }, func() {
				_, err := b.swap(t.Context(), s)
				must(t, err)
			})
			if (step >= stop) != (stop <= steps) {
				t.Errorf("%d steps, to be stopped at %d", step, stop)
			}
			if stop%2 == 0 && stop <= steps { // it has failed, and is tried again
				if _, err := b.swap(t.Context(), s); !errors.Is(err, ErrSwapResumed) {
					t.Errorf("stopped at %d, and tried again: %v", stop, err)
				}
			} else {
				must(t, b.tree.EndSwaps())
			}
			if got := read(t, b.at("")); !maps.Equal(got, theirs) {
				t.Errorf("stopped at %d: the root has %q", stop, got)
			}
			kept, err := b.tree.Conflicts("")
			must(t, err)
			if len(kept) != 1 || !maps.Equal(read(t, kept[0].File), ours) {
				t.Errorf("stopped at %d: kept %+v", stop, kept)
			}
		})
	}
}

// TestSwapInASubvolume_I9: a unit whose folder lies in a subvolume cannot be exchanged as a whole.
// It stays as it is, and that is said.
func TestSwapInASubvolume_I9(t *testing.T) {
	at := mounts["btrfs"]
	if at == "" {
		t.Skip("needs root and btrfs")
	}
	dir, err := os.MkdirTemp(at, "tree")
	must(t, err)
	b := newBench(t, dir, SyncEach)
	tool(t, "btrfs", "-q", "subvolume", "create", b.at("sub"))
	must(t, os.Mkdir(b.at("sub/c"), 0o755))
	b.write("sub/c/f", "one")
	s := b.swapOf(folderOf("sub/c"))
	s.Path = "sub/c"
	if out, err := b.swap(context.Background(), s); err == nil || !strings.Contains(err.Error(), "sub is a subvolume") || out.Kept != "" {
		t.Errorf("%+v, %v", out, err)
	}
	if got := b.read("sub/c/f"); got != "one" || len(b.kept()) > 0 {
		t.Errorf("shows %s, kept %+v", got, b.kept())
	}
}

// Building a unit may take minutes, in which a user can move the folder above it anywhere.
func TestSwapInAFolderThatLeft_I7(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		defer func(was func(string, signature.Path)) { failpoint = was }(failpoint)
		must(t, os.MkdirAll(b.at("up/c"), 0o755))
		b.write("up/c/ours", "ours")
		failpoint = func(step string, _ signature.Path) {
			if step == "swap" {
				must(t, os.Rename(b.at("up"), b.at("away")))
			}
		}
		out, err := b.swap(t.Context(), Swap{Path: "up/c", Items: []SwapItem{folderOf("up/c")}, Keep: "unit-1"})
		if !errors.Is(err, ErrUnexpected) || out.Kept != "" || len(b.kept()) > 0 || b.read("away/c/ours") != "ours" {
			t.Errorf("%+v, %v; kept %+v", out, err, b.kept())
		}
	})
}

// A mount is not carried into the conflict store. If one has got there, the store can still be read.
func TestSwapAroundAMount_I9(t *testing.T) {
	b := newBench(t, t.TempDir(), SyncEach)
	mount := func(p string) {
		t.Helper()
		must(t, os.MkdirAll(b.at(p), 0o755))
		if err := unix.Mount("tmpfs", b.at(p), "tmpfs", 0, "size=1m"); err != nil {
			t.Skipf("needs to mount: %v", err)
		}
		t.Cleanup(func() { _ = unix.Unmount(b.at(p), unix.MNT_DETACH) }) // the test may have done that
		b.write(p+"/own", "own")
	}
	mount("c/sub/data")
	mount("c/of.cache/data")
	if _, err := b.swap(t.Context(), b.swapOf(folderOf("c"))); err == nil || !strings.Contains(err.Error(), "mounted on c/sub/data") || b.read("c/sub/data/own") != "own" {
		t.Fatalf("%v; the mount has %q", err, b.read("c/sub/data/own"))
	}
	must(t, unix.Unmount(b.at("c/sub/data"), unix.MNT_DETACH))
	out, err := b.swap(t.Context(), b.swapOf(folderOf("c")))
	if must(t, err); b.read("c/of.cache/data/own") != "own" {
		t.Errorf("the mount in an ignored folder has %q", b.read("c/of.cache/data/own"))
	}
	entry := filepath.Join(signature.Private, conflicts, out.Kept)
	mount(filepath.Join(entry, content, "sub/data"))
	if kept := b.kept(); len(kept) != 1 {
		t.Errorf("kept: %+v", kept)
	}
}

// Where folders cannot be exchanged, both variants stay whole wherever a crash or a user comes in between.
func TestSwapWithoutFlags_I9_I10(t *testing.T) {
	without(t)
	for _, c := range []struct {
		killed string
		user   bool // makes the folder anew while it is missing
		want   string
	}{{"", false, "theirs"}, {"parked", false, "theirs"}, {"placed", false, "theirs"}, {"parked", true, "a user's"}, {"", true, "a user's"}} {
		onEach(t, false, func(t *testing.T, b *bench) {
			must(t, os.Mkdir(b.at("c"), 0o755))
			b.write("c/f", "ours")
			b.write("c/left-out.tmp", "stays")
			s := b.swapOf(folderOf("c"), SwapItem{Path: "c/f", Target: file("theirs"), Content: b.stage("f", "theirs")})
			killAt(func(step string) bool {
				if step == "parked" && c.user {
					must(t, os.Mkdir(b.at("c"), 0o755))
					b.write("c/f", "a user's")
				}
				return step == c.killed
			}, func() {
				if _, err := b.swap(t.Context(), s); (err != nil) != c.user {
					t.Errorf("%+v: %v", c, err)
				}
			})
			must(t, b.tree.EndSwaps())
			kept, err := b.tree.Conflicts("")
			if err != nil || len(kept) != 1 {
				t.Fatalf("%+v: kept %+v, %v", c, kept, err)
			}
			if ours, err := os.ReadFile(kept[0].File + "/f"); string(ours) != "ours" || b.read("c/f") != c.want {
				t.Errorf("%+v: shows %q, and has kept %q, %v", c, b.read("c/f"), ours, err)
			}
			if !c.user && b.read("c/left-out.tmp") != "stays" {
				t.Errorf("%+v: the ignored file has changed", c)
			}
		})
	}
}

// A unit's longest path fits into the tree, but not beneath the folders in which a variant is built and kept.
func TestSwapLongestPath_I9(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		items := []SwapItem{folderOf("c"), folderOf("c/" + signature.Private)}
		p := "c"
		for len(p) < signature.MaxPath-len("/f") {
			p += "/" + strings.Repeat("d", min(200, signature.MaxPath-len(p)-len("//f")))
			items = append(items, folderOf(p))
		}
		items = append(items, SwapItem{Path: signature.Path(p + "/f"), Target: file("last"), Content: b.stage("last", "last")})
		hasAll := func() {
			t.Helper()
			for _, it := range items {
				if l := b.inspectPath(string(it.Path)); l.Sig != it.Target {
					t.Fatalf("the path of %d bytes has %+v", len(it.Path), l.Sig)
				}
			}
		}
		_, err := b.swap(t.Context(), b.swapOf(items...))
		must(t, err)
		hasAll()

		out, err := b.swap(t.Context(), b.swapOf(folderOf("c")))
		must(t, err)
		k, err := b.tree.Conflict(out.Kept)
		must(t, err)
		if _, err := b.tree.PrepareKept(t.Context(), k, "cc"); !errors.Is(err, signature.ErrTooLong) {
			t.Errorf("under a longer name: %v", err)
		}
		ready, err := b.tree.PrepareKept(t.Context(), k, "c")
		must(t, err)
		_, err = b.tree.Exchange(t.Context(), ready, Note{})
		must(t, err)
		hasAll()
	})
}

// What was built is not read again after the exchange, unless it has changed.
func TestSwapKnowsWhatItHasBuilt(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		must(t, os.Mkdir(b.at("c"), 0o755))
		b.write("c/f", "copied")
		items := []SwapItem{folderOf("c"),
			{Path: "c/f", Target: file("copied"), Content: Content{CopyFrom: "c/f"}},
			{Path: "c/g", Target: file("copied"), LinkTo: "c/f"},
			{Path: "c/h", Target: file("staged"), Content: b.stage("h", "staged")}}
		out, err := b.swap(t.Context(), b.swapOf(items...))
		must(t, err)
		for _, it := range items[1:] {
			if l := out.Inspect(t.Context(), b.tree.root, it.Path); l.Sig != it.Target || out.HashOf(l.Stat) != it.Target.Hash {
				t.Errorf("%s has %+v, and is known as %v", it.Path, l.Sig, out.HashOf(l.Stat))
			}
		}
		b.write("c/h", "edited")
		if l := out.Inspect(t.Context(), b.tree.root, "c/h"); l.Sig.Hash != file("edited").Hash {
			t.Errorf("an edit is found as %+v", l.Sig)
		}
	})
}

// What is left of a kept unit whose removal has failed or is under way cannot take the unit's place.
func TestHalfRemovedUnitIsNotRestored_I9(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		must(t, os.Mkdir(b.at("c"), 0o755))
		b.write("c/stays", "one half")
		b.write("c/goes", "the other")
		out, err := b.swap(t.Context(), b.swapOf(folderOf("c")))
		must(t, err)
		k, err := b.tree.Conflict(out.Kept)
		must(t, err)
		busy := filepath.Join(k.File, "stays")
		must(t, unix.Mount(busy, busy, "", unix.MS_BIND, ""))
		err = b.tree.RemoveKeptFolder(k.ID)
		if must(t, unix.Unmount(busy, 0)); err == nil {
			t.Fatal("a mount point is removed")
		}
		if left, err := b.tree.Conflict(k.ID); err != nil || left.Path != "" {
			t.Errorf("what is left is listed as %q: %v", left.Path, err)
		}
		if _, err := b.tree.PrepareKept(t.Context(), k, "c"); !errors.Is(err, ErrNoConflict) {
			t.Errorf("it is copied: %v", err)
		}
	})
}
