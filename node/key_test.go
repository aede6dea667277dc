package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/transfer/trust"
)

func TestKeyProblem(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(path string) error
		want   string
	}{
		"untouched": {func(string) error { return nil }, ""},
		"deleted":   {os.Remove, "was deleted or replaced"},
		"readable":  {func(path string) error { return os.Chmod(path, 0o644) }, "run: chmod 600"},
		"emptied":   {func(path string) error { return os.Truncate(path, 0) }, "would not start again"},
		"another": {func(path string) error {
			if err := os.Remove(path); err != nil {
				return err
			}
			_, err := trust.LoadNodeKey(path)
			return err
		}, "clsync nodes remove a"},
	} {
		path := filepath.Join(t.TempDir(), "node.key")
		key, err := trust.LoadNodeKey(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := tt.change(path); err != nil {
			t.Fatal(err)
		}
		if got := keyProblem(path, key, "a"); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: %q", name, got)
		}
	}
}
