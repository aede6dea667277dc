package disk

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// ignoringCase returns a tree on exFAT, which has the folder Dir and the files Dir/in and File.
func ignoringCase(t *testing.T) *bench {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root to mount")
	}
	at, image := t.TempDir(), filepath.Join(t.TempDir(), "img")
	must(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 8<<20)))
	tool(t, "mkfs.exfat", image)
	tool(t, "mount", "-t", "exfat-fuse", "-o", "loop,umask=077", image, at)
	t.Cleanup(func() { tool(t, "umount", "--lazy", at) })
	b := newBench(t, at, SyncEach)
	must(t, os.Mkdir(b.at("Dir"), 0o700))
	b.write("Dir/in", "inner")
	b.write("File", "upper")
	return b.reopened()
}

// reopened opens the tree anew, as the daemon does for each batch.
func (b *bench) reopened() *bench {
	b.t.Helper()
	root, err := inspect.OpenRoot(b.dir, inspect.RootConfig{Folding: b.root.ProbeFolding()})
	must(b.t, err)
	tree, err := Open(root, b.tree.cfg)
	must(b.t, err)
	b.t.Cleanup(func() { tree.Close(); root.Close() })
	return &bench{b.t, b.dir, root, tree, b.mode}
}

// walked lists what a walk from a path visits.
func (b *bench) walked(from signature.Path) (paths []signature.Path) {
	b.t.Helper()
	must(b.t, b.root.Walk(b.t.Context(), from, func(e inspect.Entry) error {
		paths = append(paths, e.Path)
		return e.Err
	}))
	return paths
}

func TestAliasIsAbsent_I2(t *testing.T) {
	b := ignoringCase(t)
	for p, exists := range map[string]bool{"File": true, "Dir/in": true, "file": false, "dir": false, "dir/in": false, "Dir/IN": false, ".CLSYNC": false} {
		if _, err := os.Lstat(b.at(p)); err != nil {
			t.Fatalf("the file system minds case: %v", err)
		}
		if l, walked := b.inspectPath(p), b.walked(signature.Path(p)); l.Sig.Exists() != exists || len(walked) > 0 != exists {
			t.Errorf("%s is %s, and a walk finds %q", p, l.Sig.Type, walked)
		}
	}
	for alias, want := range map[signature.Path]signature.Path{"file": "File", "dir/in": "Dir/in", "DIR/IN": "Dir/in", "Dir/in": "", "dir/none": ""} {
		if got, ok := b.root.Respell(alias); ok != (want != "") || ok && got != want {
			t.Errorf("%s is respelled as %q, %v", alias, got, ok)
		}
	}
	b.write("New", "made after the folder was listed")
	for end := time.Now().Add(time.Minute); !b.inspectPath("New").Sig.Exists(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("a new file stays absent")
		}
	}
}

func TestApplySparesAnotherSpelling_I2(t *testing.T) {
	b := ignoringCase(t)
	must(t, os.Mkdir(b.at("Empty"), 0o700))
	was, folder, absent := b.inspectPath("File"), b.inspectPath("Empty"), signature.Signature{Type: signature.Absent}
	empty := was.Sig
	empty.Size, empty.Hash = 0, signature.EmptyHash
	for _, c := range []struct {
		Apply
		want Outcome
	}{
		{Apply{Path: "file", Target: empty}, Blocked},
		{Apply{Path: "dir", Target: folder.Sig}, Blocked},
		{Apply{Path: "dir/new", Target: empty}, NoParent},
		{Apply{Path: ".CLSYNC/new", Target: empty}, NoParent},
		{Apply{Path: "file", Target: empty, Expect: was.Sig, Stat: was.Stat}, Changed},
		{Apply{Path: "file", Target: absent, Expect: was.Sig, Stat: was.Stat}, Done},
		{Apply{Path: "empty", Target: absent, Expect: folder.Sig}, Done},
	} {
		r := b.reopened().one(c.want, c.Apply)
		if r.Found.Sig.Exists() || c.want == Blocked && !errors.Is(r.Err, errAlias) {
			t.Errorf("%s is %s: %v", c.Path, r.Found.Sig.Type, r.Err)
		}
		if now := b.walked(""); !slices.Equal(now, []signature.Path{"Dir", "Dir/in", "Empty", "File"}) || b.read("File") != "upper" {
			t.Fatalf("after %+v there are %q", c.Apply, now)
		}
	}

	// A rename that changes only the case.
	move := Apply{Path: "file", Target: was.Sig, Content: Content{MoveFrom: "File", Sig: was.Sig, Stat: was.Stat}}
	out := b.reopened().apply(move, Apply{Path: "File", Target: absent, Expect: was.Sig, Stat: was.Stat})
	if out[0].Outcome != Done || out[1].Outcome != Done || !out[0].Found.Sig.Exists() || out[1].Found.Sig.Exists() {
		t.Errorf("renamed: %+v", out)
	}
	if now := b.walked(""); !slices.Equal(now, []signature.Path{"Dir", "Dir/in", "Empty", "file"}) || b.read("file") != "upper" {
		t.Errorf("after the rename there are %q", now)
	}
}

// Otherwise every batch would ask each folder for its flags.
func TestCommonFileSystemsDoNotFold(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		if f := b.root.ProbeFolding(); f != 0 {
			t.Errorf("folding %d", f)
		}
	})
}
