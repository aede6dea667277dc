package bench

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
)

// manyRenames has the renames that the peers cannot follow in one step: those of a mail server, and of a deployment.
func manyRenames(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{})
	x, _ := d.trees()
	content, random, files := make([]byte, 40<<10), rand.NewChaCha8([32]byte{}), sized().files/2
	name := func(folder string, i int) string { return fmt.Sprintf("%s/%s/f%d", x, folder, i) }
	for _, folder := range []string{"live", "next"} {
		must(b, os.Mkdir(x+"/"+folder, 0o755))
		for i := range files {
			_, err := random.Read(content)
			must(b, err)
			must(b, os.WriteFile(name(folder, i), content, 0o644))
		}
	}
	cost(b, d, table, fmt.Sprintf("%d files of 40 KiB get a suffix", files), func() {
		for i := range files {
			must(b, os.Rename(name("live", i), name("live", i)+":2,S"))
		}
	})
	cost(b, d, table, "their folder makes room for another", func() {
		must(b, os.Rename(x+"/live", x+"/old"))
		must(b, os.Rename(x+"/next", x+"/live"))
	})
}
