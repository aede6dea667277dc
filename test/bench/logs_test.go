package bench

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// cost notes what a piece of work takes of the wire and the processor.
func cost(b *testing.B, d *daemons, table *report, what string, work func()) {
	same(b, d, time.Now())
	d.rest()
	cross, before := crossed(d), used(b)
	work()
	d.rest()
	same(b, d, time.Now())
	cross.note(table, what+": bytes on the wire")
	table.ours(what+": CPU", "s", seconds(used(b)-before), "")
}

// busyLogs appends lines to a busy log, to small logs and to a large one, which is then rotated. Then it uploads files,
// changes pages of a database, and makes a disk image.
func busyLogs(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{})
	x, y := d.trees()
	random := rand.NewChaCha8([32]byte{})
	add := func(name string, size int) {
		content := make([]byte, size)
		_, err := random.Read(content)
		must(b, err)
		f, err := os.OpenFile(x+"/"+name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
		must(b, err)
		_, err = f.Write(content)
		must(b, errors.Join(err, f.Close()))
	}
	measure := func(what string, work func()) { cost(b, d, table, what, work) }
	lines := func(logs int, every time.Duration) func() {
		return steadily(every, func(n int) { add(fmt.Sprint("log-", n%logs), 200) })
	}
	var written []time.Time
	var behind []time.Duration
	measure("a log with 500 lines a second", steadily(2*time.Millisecond, func(int) {
		add("busy", 200)
		written = append(written, time.Now())
		has := 0
		if st, err := os.Stat(y + "/busy"); err == nil {
			has = min(int(st.Size()/200), len(written)-1)
		}
		behind = append(behind, time.Since(written[has]))
	}))
	table.took("a log with 500 lines a second: the peer is behind by", d.name(), behind)
	for i := range 20 {
		add(fmt.Sprint("log-", i), 3<<20)
	}
	measure("20 logs of 3 MiB", lines(20, 50*time.Millisecond))
	add("log-0", 97<<20)
	measure("a log of 100 MiB", lines(1, 200*time.Millisecond))
	measure("it is rotated", func() {
		add("log-0", 200)
		must(b, os.Rename(x+"/log-0", x+"/log-0.1"))
		add("log-0", 200)
	})
	for i, mib := range []int{3, 12, 30, 3} {
		what := fmt.Sprintf("an upload of %d MiB", mib)
		if !gone(fmt.Sprint(x, "/upload-", mib)) {
			what += " replaces a file"
		}
		measure(what, func() {
			temporary := fmt.Sprint("tmp", i)
			for range 128 {
				time.Sleep(40 * time.Millisecond) // the pace of the upload
				add(temporary, mib<<20/128)
			}
			must(b, os.Rename(x+"/"+temporary, fmt.Sprint(x, "/upload-", mib)))
		})
	}
	add("db", 3<<20)
	measure("a database of 3 MiB", steadily(200*time.Millisecond, func(n int) {
		page := make([]byte, 4096)
		_, err := random.Read(page)
		must(b, err)
		f, err := os.OpenFile(x+"/db", os.O_WRONLY, 0)
		must(b, err)
		_, err = f.WriteAt(page, int64(n*len(page)%(3<<20)))
		must(b, errors.Join(err, f.Close()))
	}))
	measure("a sparse file with 1 MiB of data", func() {
		add("../beside/image", 1<<20)
		must(b, errors.Join(os.Truncate(d.beside()+"/image", sized().big), os.Rename(d.beside()+"/image", x+"/image")))
	})
}

// largeChanges changes much of a large file, in the ways of databases, logs, dumps and archives.
func largeChanges(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{tree: "big_delay = \"0s\"\n"})
	x, _ := d.trees()
	random, size := rand.NewChaCha8([32]byte{}), int(sized().big/2)
	content := make([]byte, size)
	fill := func(part []byte) {
		_, err := random.Read(part)
		must(b, err)
	}
	for _, step := range []struct {
		name   string
		change func()
	}{
		{"is new", func() { fill(content) }},
		{"is replaced", func() { fill(content) }},
		{"has each 50th page changed", func() {
			for at := 0; at < size; at += 50 * 4096 {
				content[at]++
			}
		}},
		{"is half zeroed", func() { clear(content[:size/2]) }},
		{"is half rewritten", func() { fill(content[:size/2]) }},
		{"loses an eighth at its end", func() { content = content[:size-size/8] }},
		{"gets an eighth appended", func() { content = content[:size]; fill(content[size-size/8:]) }},
		{"gets a byte inserted at its beginning", func() { content = slices.Insert(content[:size-1], 0, 1) }},
	} {
		step.change()
		must(b, os.WriteFile(d.beside()+"/large", content, 0o644))
		cost(b, d, table, "a large file on "+filepath.Base(b.Name())+" "+step.name, func() { must(b, os.Rename(d.beside()+"/large", x+"/large")) })
	}
}

// busyUnit changes files of a running unit for two of its points.
func busyUnit(b *testing.B, on string, table *report) {
	d := runningUnits(b, on, 1, 0)
	x, _ := d.trees()
	random := rand.NewChaCha8([32]byte{})
	writeAt := func(name string, at, size int) {
		content := make([]byte, size)
		_, err := random.Read(content)
		must(b, err)
		f, err := os.OpenFile(x+"/c0/"+name, os.O_WRONLY|os.O_CREATE, 0o644)
		must(b, err)
		_, err = f.WriteAt(content, int64(at))
		must(b, errors.Join(err, f.Close()))
	}
	cost(b, d, table, "a new log grows by 400 KiB a second", steadily(250*time.Millisecond, func(n int) { writeAt("new", n*100<<10, 100<<10) }))
	cost(b, d, table, "20 logs get 4 lines a second each", steadily(time.Second/80, func(n int) { writeAt(fmt.Sprint("log-", n%20), n/20*200, 200) }))
	writeAt("db", 0, 12<<20)
	cost(b, d, table, "a database of 12 MiB has 20 pages changed a second", steadily(time.Second/2, func(n int) { writeAt("db", n*256<<10%(12<<20), 40<<10) }))
}

// steadily returns work that makes a change at each interval.
func steadily(every time.Duration, change func(n int)) func() {
	return func() {
		for n, begin := 0, time.Now(); time.Since(begin) < sized().steady; n++ {
			change(n)
			time.Sleep(time.Until(begin.Add(time.Duration(n+1) * every))) // sets the writer's pace; nothing is awaited
		}
	}
}
