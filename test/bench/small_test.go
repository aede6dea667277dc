package bench

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// smallChanges measures from a system call on one side until its effect shows on the other, after a
// pause in which everything has come to rest.
func smallChanges(b *testing.B, p pair, table *report) {
	s := sized()
	pause, spread := 30*time.Millisecond, 40*time.Millisecond
	if isRival(b) {
		// unison syncs once a second at most, and once more after each change. The spread meets one that polls at any phase.
		pause, spread = 2*time.Second, time.Second
		s.creates, s.others = 7, 3
	}
	x, y := p.trees()
	for _, t := range []string{"sub", "sub/deep"} {
		must(b, os.Mkdir(filepath.Join(x, t), 0o755))
	}
	until(b, time.Now(), "folders", func() bool { return !gone(y + "/sub/deep") })
	p.rest()

	random := rand.New(rand.NewPCG(1, 2)) // the same pauses for all
	each := func(what string, n int, change func(i int) error, shows func(i int) bool) {
		var took []time.Duration
		before := used(b)
		for i := range n {
			time.Sleep(pause + time.Duration(random.Int64N(int64(spread))))
			begin := time.Now()
			must(b, change(i))
			took = append(took, until(b, begin, p.name()+" "+what, func() bool { return shows(i) }))
		}
		table.took(what, p.name(), took)
		p.rest()
		table.add(what+": CPU", "ms", p.name(), ms(used(b)-before)/float64(n))
	}
	path := func(tree, kind string, i int) string {
		return filepath.Join(tree, "sub", "deep", fmt.Sprintf("%s-%d", kind, i))
	}
	content := func(i int) string { return fmt.Sprintf("content %d of a small file\n", i) }
	each("create", s.creates,
		func(i int) error { return os.WriteFile(path(x, "f", i), []byte(content(i)), 0o644) },
		func(i int) bool { return has(path(y, "f", i), content(i)) })
	each("overwrite", s.others,
		func(i int) error { return os.WriteFile(path(x, "f", i), []byte(content(i+1000)), 0o644) },
		func(i int) bool { return has(path(y, "f", i), content(i+1000)) })
	each("chmod", s.others,
		func(i int) error { return os.Chmod(path(x, "f", i), 0o600) },
		func(i int) bool { st, err := os.Lstat(path(y, "f", i)); return err == nil && st.Mode().Perm() == 0o600 })
	each("rename", s.others,
		func(i int) error { return os.Rename(path(x, "f", i), path(x, "g", i)) },
		func(i int) bool { return gone(path(y, "f", i)) && !gone(path(y, "g", i)) })
	each("delete", s.others,
		func(i int) error { return os.Remove(path(x, "g", i)) },
		func(i int) bool { return gone(path(y, "g", i)) })
	same(b, p, time.Now())
}

func gone(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func has(path, content string) bool {
	got, err := os.ReadFile(path)
	return err == nil && string(got) == content
}

// steadyChanges is a quiet web server on each side.
func steadyChanges(b *testing.B, p pair, table *report) {
	x, y := p.trees()
	must(b, errors.Join(os.Mkdir(x+"/here", 0o755), os.Mkdir(x+"/there", 0o755)))
	same(b, p, time.Now())
	p.rest()
	if !p.carryBack("there") {
		return
	}
	before, n := used(b), 0
	for begin := time.Now(); time.Since(begin) < sized().steady; n++ {
		time.Sleep(time.Until(begin.Add(time.Duration(n) * 10 * time.Millisecond)))
		dir := []string{x + "/here", y + "/there"}[n%2]
		must(b, os.WriteFile(fmt.Sprintf("%s/f%d", dir, n%400), fmt.Appendf(nil, "%1000d", n), 0o644))
	}
	for i := max(0, n-400); i < n; i++ {
		dir := []string{y + "/here", x + "/there"}[i%2]
		until(b, time.Now(), "last changes", func() bool { return has(fmt.Sprintf("%s/f%d", dir, i%400), fmt.Sprintf("%1000d", i)) })
	}
	p.rest()
	table.add("50 changes/s on both: CPU", "s", p.name(), seconds(used(b)-before))
}

// bursts saves a few dozen files in a row, as a checkout does, and times the last of them.
func bursts(b *testing.B, on string, table *report) {
	d := newDaemons(b, on, options{})
	x, y := d.trees()
	var took []time.Duration
	for round := range 11 {
		time.Sleep(2 * time.Second) // or the monitor would take them all for one stream
		var name string
		for i := range 30 {
			time.Sleep(3 * time.Millisecond) // the writer's pace, which is part of what is measured
			name = fmt.Sprintf("/f%d-%d", round, i)
			must(b, os.WriteFile(x+name, []byte(name), 0o644))
		}
		took = append(took, until(b, time.Now(), "last file of a burst", func() bool { return has(y+name, name) }))
	}
	table.took("last of 30 files in a row", d.name(), took)
	same(b, d, time.Now())
}
