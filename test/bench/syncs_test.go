package bench

import (
	"os"
	"strconv"
	"testing"
	"time"
)

// BenchmarkSyncs has work that mostly waits for the disk, since its batches are too small for a syncfs. TMPDIR chooses the disk.
func BenchmarkSyncs(b *testing.B) {
	var table report
	b.Run("few", func(b *testing.B) { fewFiles(b, onDisk.make(b), &table) })
	b.Run("conflicts", func(b *testing.B) { manyConflicts(b, onDisk.make(b), 500, &table) })
	table.print("waiting for the disk")
}

// fewFiles changes as many files at once as a small deployment does.
func fewFiles(b *testing.B, on string, table *report) {
	const files, turns = 40, 7
	d := newDaemons(b, on, options{})
	x, _ := d.trees()
	for _, w := range []struct {
		what   string
		change func(path string) error
	}{
		{"made", func(p string) error { return os.WriteFile(p, []byte(p), 0o644) }},
		{"given a mode", func(p string) error { return os.Chmod(p, 0o600) }},
		{"renamed", func(p string) error { return os.Rename(p, p[:len(p)-len("old")]+"new") }},
	} {
		var took []time.Duration
		for turn := range turns {
			d.rest()
			time.Sleep(500 * time.Millisecond) // or the changes would be gathered as a stream
			begin := time.Now()
			for i := range files {
				must(b, w.change(x+"/"+strconv.Itoa(turn*files+i)+"old"))
			}
			took = append(took, same(b, d, begin))
		}
		table.took(strconv.Itoa(files)+" files are "+w.what, d.name(), took)
	}
}
