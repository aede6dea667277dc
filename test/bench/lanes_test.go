package bench

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// BenchmarkLanes looks for the size and the number of files from which rsync is the cheaper way.
// The column "rsync" is clsync with inline_max = 0.
func BenchmarkLanes(b *testing.B) {
	table := report{others: []string{"rsync"}}
	random := rand.NewChaCha8([32]byte{2})
	for range b.N {
		for lane, limit := range map[string]string{"clsync": "4MiB", "rsync": "0"} {
			d := newDaemons(b, onTmpfs.make(b), options{tree: fmt.Sprintf("inline_max = %q\n", limit)})
			x, y := d.trees()
			for _, batch := range []struct{ files, size, rounds int }{{1, 1 << 10, 50}, {1, 1 << 20, 20}, {1, 3 << 20, 10}, {64, 1 << 20, 2}, {4000, 1 << 10, 2}} {
				before, content := used(b), make([]byte, batch.size)
				for round := range batch.rounds {
					name := fmt.Sprint(batch.files, batch.size, round)
					must(b, os.Mkdir(filepath.Join(d.beside(), name), 0o755))
					for i := range batch.files {
						_, _ = random.Read(content) // never fails
						must(b, os.WriteFile(filepath.Join(d.beside(), name, fmt.Sprint(i)), content, 0o644))
					}
					must(b, os.Rename(filepath.Join(d.beside(), name), filepath.Join(x, name)))
					until(b, time.Now(), name, func() bool { return names(filepath.Join(y, name)) == batch.files })
				}
				d.rest()
				table.add(fmt.Sprintf("%d of %d KiB", batch.files, batch.size>>10), "ms", lane, ms(used(b)-before)/float64(batch.rounds))
			}
			d.close()
		}
	}
	table.print("processor time of both daemons and their rsyncs for a new folder of files, tmpfs")
}
