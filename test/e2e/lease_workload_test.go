package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// A workload changes c1 at random, in transactions. The hook freeze waits for the end of one, so each point is a known state.
type workload struct {
	*leased
	rnd   *rand.Rand
	count int  // makes contents unique
	equal bool // there are only a few contents
	rich  bool // half of the changes are those of changeRarely
}

func newWorkload(l *leased, rnd *rand.Rand) *workload {
	at := l.state + "/$CLSYNC_NODE"
	stop := "flock " + at + ".lock rm -f " + at + ".runs " + at + ".frozen"
	for name, text := range map[string]string{
		"freeze":     "flock " + at + ".lock sh -c \"[ -e " + at + ".runs ] && touch " + at + ".frozen\"",
		"thaw":       "rm -f " + at + ".frozen",
		"stop":       stop,
		"lease-lost": stop,
	} {
		must(l.t, os.WriteFile(filepath.Join(l.state, "..", "hooks", name), []byte("#!/bin/sh\n"+text+"\n"), 0o755))
	}
	return &workload{leased: l, rnd: rnd}
}

func pick[T any](rnd *rand.Rand, from []T) T { return from[rnd.IntN(len(from))] }

// log adds the time, to match the daemons' logs.
func (w *workload) log(n *cluster.Node, what ...any) {
	w.t.Log(time.Now().Format("15:04:05.000"), n.Name, strings.Join(strings.Fields(fmt.Sprintln(what...)), " "))
}

func (w *workload) scan(n *cluster.Node) compare.Tree {
	s, err := compare.Scan(n.Path(w.name), compare.Contents)
	must(w.t, err)
	return s
}

// lock keeps the hook freeze out until the file is closed.
func (w *workload) lock(n *cluster.Node) *os.File {
	f, err := os.Create(w.note(n, "lock"))
	must(w.t, err)
	must(w.t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
	return f
}

func (w *workload) end(n *cluster.Node) {
	defer w.lock(n).Close()
	must(w.t, errors.Join(os.Remove(w.note(n, "runs")), os.RemoveAll(w.note(n, "frozen"))))
}

// transact makes some changes, and returns the state after them.
func (w *workload) transact(n *cluster.Node) (after compare.Tree) {
	w.Until("c1 is thawed", wait, func() string {
		var done bool
		if after, done = w.tryTransact(n); !done {
			return "not yet"
		}
		return ""
	})
	return after
}

// tryTransact changes nothing while c1 is frozen.
func (w *workload) tryTransact(n *cluster.Node) (after compare.Tree, done bool) {
	defer w.lock(n).Close()
	if done = w.noted(n, "frozen").IsZero(); done {
		for range 1 + w.rnd.IntN(5) {
			w.change(n)
		}
	}
	return w.scan(n), done
}

func (w *workload) content() []byte {
	if w.count++; w.equal {
		return []byte(strings.Repeat(fmt.Sprintf("%7d\n", w.rnd.IntN(2)), pick(w.rnd, []int{0, 1, 1, 10_000, 200_000})))
	}
	return []byte(strings.Repeat(fmt.Sprintf("%7d\n", w.count), pick(w.rnd, []int{0, 1, 1, 1, 100, 10_000, 200_000})))
}

func (w *workload) change(n *cluster.Node) {
	var folders, files []string
	must(w.t, filepath.WalkDir(n.Path(w.name), func(p string, e fs.DirEntry, err error) error {
		if p == n.Path(compare.Private) {
			return fs.SkipDir
		}
		if err == nil && e.IsDir() {
			folders = append(folders, p)
		} else if err == nil && e.Type().IsRegular() && e.Name() != ignoredName {
			files = append(files, p)
		}
		return err
	}))
	if w.rich && len(files) > 0 && w.rnd.IntN(2) == 0 {
		w.changeRarely(n, folders, files)
		return
	}
	kind := pick(w.rnd, []string{"create", "create", "mkdir", "mkdir", "remove", "symlink", "link", "rename", "rename", "append", "overwrite", "chmod"})
	from, to := "", filepath.Join(pick(w.rnd, folders), pick(w.rnd, []string{"p", "q", "r", "s"}))
	switch {
	case len(files) == 0:
		kind = "create"
	case kind == "append", kind == "overwrite", kind == "chmod":
		to = pick(w.rnd, files)
	case kind == "link":
		from = pick(w.rnd, files)
	case kind == "rename":
		from = pick(w.rnd, append(files, folders[1:]...))
	}
	if from != "" && (strings.HasPrefix(to+"/", from+"/") || strings.HasPrefix(from, to+"/")) {
		return
	}
	w.log(n, kind, strings.TrimPrefix(from, n.Tree()), strings.TrimPrefix(to, n.Tree()))
	must(w.t, w.apply(kind, from, to))
}

func (w *workload) apply(kind, from, to string) error {
	switch kind {
	case "chmod":
		return os.Chmod(to, 0o600|fs.FileMode(w.rnd.IntN(0o100)))
	case "append", "overwrite":
		f, err := os.OpenFile(to, os.O_WRONLY|map[string]int{"append": os.O_APPEND}[kind], 0)
		if err != nil {
			return err
		}
		_, err = f.Write(w.content())
		return errors.Join(err, f.Close())
	}
	must(w.t, os.RemoveAll(to))
	switch kind {
	case "create":
		return os.WriteFile(to, w.content(), 0o644)
	case "mkdir":
		return errors.Join(os.Mkdir(to, 0o755), os.WriteFile(filepath.Join(to, "p"), w.content(), 0o644))
	case "symlink":
		return os.Symlink(fmt.Sprint(w.count), to)
	case "link":
		return os.Link(from, to)
	case "rename":
		return os.Rename(from, to)
	}
	return nil
}
