package bench

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// manyFiles writes small files at once, renames their folder, and deletes a quarter of them.
func manyFiles(b *testing.B, p pair, table *report) {
	x, y := p.trees()
	must(b, os.Mkdir(x+"/many", 0o755))
	same(b, p, time.Now())
	p.rest()
	measure := func(what string, change func()) {
		before, begin := used(b), time.Now()
		change()
		table.add(what, "s", p.name(), seconds(same(b, p, begin)))
		p.rest()
		table.add(what+": CPU", "s", p.name(), seconds(used(b)-before))
	}
	warmMemory(b)
	measure("many files", func() { fill(b, x+"/many", sized().files) })
	sent := contentBytes(b, p)
	measure("their folder renamed", func() {
		must(b, os.Rename(x+"/many", x+"/moved"))
		until(b, time.Now(), "renamed folder", func() bool { return gone(y + "/many") })
	})
	if rose := contentBytes(b, p) - sent; rose > 0 {
		b.Errorf("a renamed folder made %d bytes of content travel", rose)
	}
	measure("a quarter of them deleted", func() {
		for i := 0; i < sized().files; i += 4 {
			must(b, os.Remove(fmt.Sprintf("%s/moved/d%d/f%d", x, i/100, i)))
		}
	})
}

// rootFileSystem moves a minimal Debian into the tree, without the devices, which some rivals skip.
func rootFileSystem(b *testing.B, p pair, table *report) {
	x, _ := p.trees()
	must(b, run(exec.Command("rsync", "-aHAX", "--no-D", cluster.Debian(b)+"/", p.beside()+"/root")))
	warmMemory(b)
	begin := time.Now()
	must(b, os.Rename(p.beside()+"/root", x+"/root"))
	table.add("root file system", "s", p.name(), seconds(same(b, p, begin)))
}

// contentBytes is what the first node says it has sent.
func contentBytes(b *testing.B, p pair) int64 {
	b.Helper()
	if d, ok := p.(*daemons); ok {
		return d.counters().BytesSent
	}
	return 0
}
