package bench

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// equalFiles changes many files of one content, and makes them hard links of one file and separate again.
func equalFiles(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{})
	x, _ := d.trees()
	files, content := sized().files, []byte("the same in each\n")
	name := func(i int) string { return fmt.Sprintf("%s/f%d", x, i) }
	each := func(what string, change func(i int) error) {
		cost(b, d, table, what, func() {
			for i := 1; i < files; i++ {
				must(b, change(i))
			}
		})
	}
	replace := func(what string, create func(at string) error) {
		each(what, func(i int) error {
			must(b, create(d.beside()+"/new"))
			return os.Rename(d.beside()+"/new", name(i))
		})
	}
	for i := range files {
		must(b, os.WriteFile(name(i), content, 0o644))
	}
	replace(fmt.Sprintf("%d equal files become hard links of one", files), func(at string) error { return os.Link(name(0), at) })
	each("each name is touched", func(i int) error { return os.Chtimes(name(i), time.Time{}, time.Now()) })
	replace("each becomes a file again", func(at string) error { return os.WriteFile(at, content, 0o644) })
	each("each is emptied", func(i int) error { return os.Truncate(name(i), 0) })
}
