package disk

import (
	"os"
	"path/filepath"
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
			if err := b.tree.SeedPartial(t.Context(), "b2", p, 5); kept != (c.seed != "") || kept != (err == nil) {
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
