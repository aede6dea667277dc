package disk

import (
	"errors"
	"os"
	"testing"

	"github.com/clsync/clsync/signature"
)

// A user does something just before the rename. The folder then stays, or comes back, and nothing is replaced.
func TestRenameFolder_I2_I7(t *testing.T) {
	for name, user := range map[string]func(b *bench, outside string){
		"nothing":            nil,
		"takes the new name": func(b *bench, _ string) { must(b.t, os.Mkdir(b.at("to/new"), 0o755)) },
		"moves the target":   func(b *bench, outside string) { must(b.t, os.Rename(b.at("to"), outside+"/to")) },
		"replaces the folder": func(b *bench, _ string) {
			tool(b.t, "sh", "-ec", `cd "$0"; mv old other; cp -a other old`, b.at("from"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, t.TempDir(), SyncEach)
			must(t, os.MkdirAll(b.at("from/old"), 0o755))
			must(t, os.Mkdir(b.at("to"), 0o755))
			b.write("from/old/f", "text")
			tool(t, "touch", "-d", "2020-01-01", b.at("from"), b.at("to"))
			from, to := b.inspectPath("from").Sig, b.inspectPath("to").Sig
			if user != nil {
				failpoint = func(string, signature.Path) { user(b, t.TempDir()) }
			}
			err := b.tree.RenameFolder("from/old", "to/new", b.inspectPath("from/old").Stat)
			switch {
			case user != nil && (!errors.Is(err, ErrNotRenamed) || b.read("from/old/f") != "text"):
				t.Errorf("%v; the old name has %q", err, b.read("from/old/f"))
			case user == nil && (err != nil || b.read("to/new/f") != "text" || b.inspectPath("from").Sig != from || b.inspectPath("to").Sig != to):
				t.Errorf("%v; the new name has %q, and its folder is %+v", err, b.read("to/new/f"), b.inspectPath("to").Sig)
			}
		})
	}
}

func TestRenameFolderTakesNoOther_I7(t *testing.T) {
	b, outside := newBench(t, t.TempDir(), SyncEach), t.TempDir()
	must(t, os.Mkdir(b.at("old"), 0o755))
	must(t, os.Symlink(outside, b.at("link")))
	for to, stat := range map[signature.Path]signature.Stat{"link/new": b.inspectPath("old").Stat, "new": b.inspectPath("link").Stat} {
		if err := b.tree.RenameFolder("old", to, stat); !errors.Is(err, ErrNotRenamed) || b.inspectPath("old").Sig.Type != signature.Folder {
			t.Errorf("to %s: %v", to, err)
		}
	}
}
