package disk

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature"
)

func TestPartialFile_I7(t *testing.T) {
	long := strings.Repeat("n", 255)
	plain := func(_ *bench, at string) error { return os.WriteFile(at, []byte("new"), 0o400) }
	for name, c := range map[string]struct {
		path, staged string
		make         func(b *bench, at string) error
		limit        int64
		seed         string // empty: it is not kept
	}{
		"unfinished":       {"f", ".f.Ab3dEf", plain, 3, "new\x00\x00"},
		"finished":         {"f", "f", plain, 3, "new\x00\x00"},
		"hidden":           {"d/.f", "d/.f.Ab3dEf", plain, 3, "new\x00\x00"},
		"long name":        {long, "." + long[:246] + ".Ab3dEf", plain, 3, "new\x00\x00"},
		"over a file":      {"live", ".live.Ab3dEf", plain, 3, "new45"},
		"over a folder":    {"d", ".d.Ab3dEf", plain, 3, "new\x00\x00"},
		"beyond the limit": {"f", "f", plain, 2, ""},
		"of another path":  {"f1", ".f.Ab3dEf", plain, 3, ""},
		"a symlink":        {"f", "f", func(b *bench, at string) error { return os.Symlink(b.at("live"), at) }, 4096, ""},
		"a hard link":      {"f", "f", func(b *bench, at string) error { return os.Link(b.at("live"), at) }, 4096, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b, p := newBench(t, t.TempDir(), SyncAuto), signature.Path(c.path)
			b.write("live", "1234567")
			must(t, os.Mkdir(b.at("d"), 0o755))
			at := b.at(".clsync/staging/b1/" + c.staged)
			must(t, os.MkdirAll(filepath.Dir(at), 0o700))
			must(t, c.make(b, at))
			staged := b.tree.Staging()
			defer staged.Close()
			kept, err := staged.KeepPartial("b1", p, c.limit)
			must(t, err)
			must(t, b.tree.RemoveBatch("b1"))
			if _, err := b.tree.SeedPartial(t.Context(), "b2", p, 5, false); kept != (c.seed != "") || kept != (err == nil) {
				t.Fatalf("kept: %v; seeded: %v", kept, err)
			}
			if seed := ".clsync/staging/b2/" + c.path; kept && b.read(seed) != c.seed {
				t.Errorf("the seed is %q", b.read(seed))
			}
			if b.read("live") != "1234567" {
				t.Error("the live file has changed")
			}
		})
	}
}

func TestLinkedBasisIsNotTakenForAContent(t *testing.T) {
	b := newBench(t, t.TempDir(), SyncAuto)
	staged := b.tree.Staging()
	defer staged.Close()
	_, err := staged.Write("b1", "d/f", []byte("old"), signature.Metadata{})
	must(t, err)
	const at, temporary = ".clsync/staging/b2/d/f", ".clsync/staging/b2/d/.f.Ab3dEf"
	link := func() uint64 {
		inode, err := staged.LinkBasis("b2", "d/f", Content{Batch: "b1", Staged: "d/f"})
		if must(t, err); b.read(at) != "old" {
			t.Fatalf("rsync finds %q", b.read(at))
		}
		b.write(temporary, "new")
		return inode
	}

	inode := link()
	if kept, err := staged.KeepPartial("b2", "d/f", 3); !kept {
		t.Errorf("after a crash, the unfinished file is not kept: %v", err)
	}
	must(t, staged.UnlinkBasis("b2", "d/f", inode))
	if _, _, err := staged.Collect(t.Context(), "b2", "d/f"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("rsync has not finished: %v", err)
	}

	inode = link()
	must(t, os.Rename(b.at(temporary), b.at(at)))
	if must(t, staged.UnlinkBasis("b2", "d/f", inode)); b.read(at) != "new" {
		t.Errorf("rsync has finished, and %q is left", b.read(at))
	}
}

func TestStagedFolderIsRemoved(t *testing.T) {
	b := newBench(t, t.TempDir(), SyncAuto)
	must(t, os.MkdirAll(b.at(".clsync/staging/b1/f"), 0o700))
	staged := b.tree.Staging()
	defer staged.Close()
	if _, _, err := staged.Collect(t.Context(), "b1", "f"); err == nil {
		t.Error("a folder has a hash")
	}
	must(t, staged.Remove(StagedFile{Batch: "b1", Path: "f"}))
	if left, err := os.ReadDir(b.at(".clsync/staging/b1" + contentsSuffix)); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// Only what was noted outlasts a restart, wherever the restart has caught it.
func TestPartialFilesAfterARestart(t *testing.T) {
	b := newBench(t, t.TempDir(), SyncAuto)
	staged := b.tree.Staging()
	defer staged.Close()
	deep := signature.Path(strings.Repeat(strings.Repeat("d", 200)+"/", 15) + "odd\n\xff")
	receive := func(batch string, p signature.Path, name string) {
		dir, err := b.tree.stagedFolder(batch, p)
		must(t, err)
		defer dir.Close()
		f, err := create(dir, name)
		must(t, err)
		_, err = f.WriteString(p.Base())
		must(t, errors.Join(err, f.Close(), staged.NoteResumable(batch, p)))
	}
	keep := func(batch string, p signature.Path) {
		_, err := staged.KeepPartial(batch, p, math.MaxInt64)
		must(t, err)
	}
	receive("b1", "running", ".running.Ab3dEf")
	receive("b1", deep, deep.Base())
	receive("b1", "complete", "complete")
	must(t, staged.collect("b1", "complete"))
	receive("b1", "kept", "kept")
	keep("b1", "kept")
	receive("b1", "seeded", "seeded")
	keep("b1", "seeded")
	if short, err := b.tree.SeedPartial(t.Context(), "b2", "seeded", 7, true); err != nil || !short {
		t.Fatal(short, err)
	}
	if got := b.read(".clsync/staging/b2/seeded"); got != "seede" {
		t.Errorf("rsync is to append to %q", got)
	}
	b.write(".clsync/staging/b2/seeded", "seeded")
	receive("b1", "damaged", "damaged")
	note := b.at(".clsync/staging/b1" + contentsSuffix + "/" + stagedName("damaged") + pathNote)
	must(t, errors.Join(os.Remove(note), os.Symlink("../../x", note)))
	must(t, staged.NoteResumable("b1", "applied"))
	receive("b3", "point", "point")

	want := []signature.Path{"complete", deep, "kept", "running", "seeded"}
	for range 2 {
		got, err := b.tree.RecoverPartials(func(batch string) bool { return batch == "b3" })
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("recovered %q: %v", got, err)
		}
		must(t, errors.Join(b.tree.RemoveBatch("b1"), b.tree.RemoveBatch("b2")))
	}
	for _, p := range want {
		if short, err := b.tree.SeedPartial(t.Context(), "b4", p, int64(len(p.Base())), true); err != nil || short {
			t.Fatal(short, err)
		}
		if h, _, err := staged.Collect(t.Context(), "b4", p); err != nil || h != signature.HashOf([]byte(p.Base())) {
			t.Errorf("%s has another content: %v", p.Quote(), err)
		}
	}
	if b.read(".clsync/staging/b3/point") != "point" {
		t.Error("a batch in use has changed")
	}
}

// An rsync from before the restart could change the file after it was verified.
func TestPartialFileWithAWriterIsNoSeed_I4(t *testing.T) {
	b := newBench(t, t.TempDir(), SyncAuto)
	dir, err := b.tree.stagedFolder("b1", "f")
	must(t, err)
	defer dir.Close()
	writer, err := create(dir, "f")
	must(t, err)
	defer writer.Close()
	staged := b.tree.Staging()
	defer staged.Close()
	_, err = staged.KeepPartial("b1", "f", 1)
	must(t, err)
	if _, err := b.tree.SeedPartial(t.Context(), "b2", "f", 5, true); !errors.Is(err, errBusy) {
		t.Errorf("seeded: %v", err)
	}
}
