package clock

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// readsItself are the files that may ask package time what time it is, and why.
var readsItself = map[string]string{
	"signature/clock/clock.go":       "it is the clock",
	"signature/clock/beat.go":        "its beats are no times of day",
	"signature/clock/boot_other.go":  "it is the clock",
	"signature/inspect/now_linux.go": "compares with the kernel's ctime",
	"signature/inspect/steps.go":     "compares with the kernel's ctime",
	"signature/index/open.go":        "waits for a lock",
	"node/point/view.go":             "compares with the kernel's ctime",
	"node/scan/deferral.go":          "compares with the kernel's ctime",
	"node/root/watermark.go":         "is compared with the times of files",
}

// TestNobodyElseReadsTheClock parses the shells.
func TestNobodyElseReadsTheClock(t *testing.T) {
	const top = "../.."
	for _, dir := range []string{"node", "transfer", "gossip", "signature", "monitor"} {
		err := filepath.WalkDir(filepath.Join(top, dir), func(path string, e fs.DirEntry, err error) error {
			if err == nil && e.IsDir() && path == filepath.Join(top, "node", "classic") {
				return fs.SkipDir // the classic mode keeps no versions: its times are files' own
			}
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			name, err := filepath.Rel(top, path)
			if err != nil || readsItself[filepath.ToSlash(name)] != "" {
				return err
			}
			set := token.NewFileSet()
			f, err := parser.ParseFile(set, path, nil, 0)
			if err != nil {
				return err
			}
			ast.Inspect(f, func(n ast.Node) bool {
				if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Now" {
					if x, ok := s.X.(*ast.Ident); ok && x.Name == "time" {
						t.Errorf("%s reads time.Now; use clock.Now", set.Position(n.Pos()))
					}
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
