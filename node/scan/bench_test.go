package scan

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// BenchmarkNewFiles reads and hashes a batch of new files. With -cpu 1,2,4 it shows what more cores gain.
func BenchmarkNewFiles(b *testing.B) {
	const files, size = 256, 512 << 10
	dir := b.TempDir()
	var tasks []replica.InspectTask
	for i := range files {
		name := fmt.Sprintf("%03d", i)
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, size), 0o600); err != nil {
			b.Fatal(err)
		}
		tasks = append(tasks, replica.InspectTask{Path: signature.Path(name)})
	}
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		b.Fatal(err)
	}
	defer r.Close()
	tr := new(shelltest.Loop).Tree(new(config.Tree))
	sc := New(tr, nil, point.New(tr, nil, nil, nil), nil)
	b.SetBytes(files * size)
	b.ResetTimer()
	for range b.N { // b.Loop would measure the first value of -cpu before that is set
		results, _ := sc.inspectBatch(b.Context(), r, &tasks)
		if len(results) != files || results[files-1].Found.Sig.Size != size {
			b.Fatalf("%d results", len(results))
		}
	}
}
