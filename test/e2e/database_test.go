package e2e

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
)

// A database is a small program whose files agree only if they are of one moment. Transaction n
// appends a byte to its log, stores n into pages through a shared map, replaces its control file,
// and renames its segment.
type database struct {
	dir   string
	file  os.FileInfo
	pages []byte
}

func createDatabase(t *testing.T, dir string) {
	t.Helper()
	must(t, os.MkdirAll(dir, 0o755))
	for name, content := range map[string]string{"log": "", "pages": string(make([]byte, 4096)), "control": "0", "segment-0": "segment"} {
		write(t, filepath.Join(dir, name), content)
	}
	must(t, os.Link(filepath.Join(dir, "log"), filepath.Join(dir, "log-link")))
}

func (d *database) path(name string) string { return filepath.Join(d.dir, name) }

func (d *database) close() (err error) {
	if d.pages != nil {
		err = unix.Munmap(d.pages)
	}
	d.pages = nil
	return err
}

func (d *database) open() error {
	now, err := os.Stat(d.path("pages"))
	if err != nil || d.pages != nil && os.SameFile(now, d.file) {
		return err
	}
	if _, err := transactions(d.dir); err != nil {
		return fmt.Errorf("does not start: %w", err)
	}
	f, err := os.OpenFile(d.path("pages"), os.O_RDWR, 0)
	if err = errors.Join(err, d.close()); err != nil {
		return err
	}
	defer f.Close()
	d.file = now
	d.pages, err = unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return err
}

func (d *database) commit() error {
	if err := d.open(); err != nil {
		return err
	}
	n := binary.BigEndian.Uint64(d.pages) + 1
	log, err := os.OpenFile(d.path("log"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = log.WriteString("x")
	binary.BigEndian.PutUint64(d.pages, n)
	return errors.Join(err, log.Close(), os.WriteFile(d.path("control.new"), fmt.Append(nil, n), 0o644), os.Rename(d.path("control.new"), d.path("control")),
		os.Rename(d.path(fmt.Sprint("segment-", n-1)), d.path(fmt.Sprint("segment-", n))))
}

// transactions says how many a database has committed. It is an error if its files do not agree.
func transactions(dir string) (int, error) {
	files := map[string][]byte{}
	names, err := os.ReadDir(dir)
	for _, e := range names {
		b, unread := os.ReadFile(filepath.Join(dir, e.Name()))
		files[e.Name()], err = b, errors.Join(err, unread)
	}
	n := len(files["log"])
	if err == nil && (len(files) != 5 || len(files["log-link"]) != n || string(files["control"]) != strconv.Itoa(n) || string(files[fmt.Sprint("segment-", n)]) != "segment" ||
		len(files["pages"]) < 8 || binary.BigEndian.Uint64(files["pages"]) != uint64(n)) {
		err = fmt.Errorf("log of %d, control %s, pages %.8x, files %v", n, files["control"], files["pages"], names)
	}
	return n, err
}

// newDatabase makes a leased cluster with a database in c1, which runs wherever the hooks say so.
func newDatabase(t *testing.T, o cluster.Options, tree string) *leased {
	t.Helper()
	cluster.Need(t, "flock")
	if o.FS == "" {
		o.FS = cluster.Ext4
	}
	l := newLeasedOf(t, o, strings.Split("abcde"[:o.Nodes], ""), tree)
	at := l.state + "/$CLSYNC_NODE"
	end := "rm -f " + at + ".runs " + at + ".frozen; flock " + at + ".lock true"
	for name, text := range map[string]string{"freeze": "touch " + at + ".frozen; flock " + at + ".lock true", "thaw": "rm -f " + at + ".frozen", "stop": end, "lease-lost": end} {
		l.hook(name, text)
	}
	servers := l.Nodes[:o.Nodes-o.Observers]
	l.begin(servers...)
	createDatabase(t, servers[0].Path("c1", "db"))
	l.WaitIdentical(wait)
	l.vote()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, n := range servers {
		running.Go(func() {
			if err := l.serve(t.Context(), n); err != nil {
				t.Errorf("the database on %s: %v", n.Name, err)
			}
		})
	}
	return l
}

// hook replaces a program of the tree.
func (l *leased) hook(name, text string) {
	l.t.Helper()
	path := filepath.Join(l.state, "..", "hooks", name)
	must(l.t, errors.Join(os.WriteFile(path+".new", []byte("#!/bin/sh\n"+text+"\n"), 0o755), os.Rename(path+".new", path)))
}

func (l *leased) serve(ctx context.Context, n *cluster.Node) error {
	d := &database{dir: n.Path("c1", "db")}
	for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
		if err := l.between(n, func() error {
			frozen := !l.noted(n, "frozen").IsZero() // first: the hook stop removes it last
			switch {
			case l.noted(n, "runs").IsZero():
				return d.close()
			case frozen:
				return nil
			}
			return d.commit()
		}); err != nil {
			return errors.Join(err, d.close())
		}
	}
	return d.close()
}

// between runs f between two transactions on a node.
func (l *leased) between(n *cluster.Node, f func() error) error {
	lock, err := os.OpenFile(l.note(n, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	return f()
}

// committed is the number of transactions on a node where no point is landing.
func (l *leased) committed(n *cluster.Node) (count int) {
	l.t.Helper()
	must(l.t, l.between(n, func() (err error) {
		count, err = transactions(n.Path("c1", "db"))
		return err
	}))
	return count
}

// passes waits until a node has more than so many transactions, and returns how many.
func (l *leased) passes(n *cluster.Node, least int) (count int) {
	l.t.Helper()
	l.Until(fmt.Sprintf("more than %d transactions on %s", least, n.Name), wait, func() string {
		var err error
		if count, err = transactions(n.Path("c1", "db")); err != nil || count <= least {
			return fmt.Sprint(count, err)
		}
		return ""
	})
	return count
}

// maxPauses bounds the pauses that Until waits out, since points that fail bring one after another.
const maxPauses = 3 * time.Minute

// Until is that of the cluster, but does not count the pauses between points. On a busy machine a
// freeze can take half a second, and the pause after it 25 s.
func (l *leased) Until(what string, within time.Duration, missing func() string) {
	l.t.Helper()
	began := time.Now()
	var last, pauses time.Duration
	l.Cluster.Until(what, within+maxPauses, func() string {
		took := time.Since(began)
		why := missing()
		if why == "" || took < within/4 { // most waits end before this, and are not disturbed
			return why
		}
		if p := l.pause(); p != last {
			last, pauses = p, pauses+p
		}
		if took > within+pauses {
			l.t.Fatalf("not %s within %v and %v of pauses:\n%s\n%q", what, within, pauses, why, l.problems())
		}
		return why
	})
}

// pause is how long no point may follow the last one: a unit is frozen for 2 % of the time at most.
func (l *leased) pause() (longest time.Duration) {
	for _, n := range l.Nodes {
		var u control.Unit
		if out, err := n.Clsync("units", "show", "c1", "--json"); err == nil && json.Unmarshal([]byte(out), &u) == nil {
			longest = max(longest, time.Duration(50*u.Behind.FrozenSeconds*float64(time.Second)))
		}
	}
	return longest
}

// halt ends the database on a node, and returns what it has committed.
func (l *leased) halt(n *cluster.Node) int {
	l.t.Helper()
	must(l.t, errors.Join(os.RemoveAll(l.note(n, "runs")), os.RemoveAll(l.note(n, "frozen"))))
	return l.committed(n)
}

func (l *leased) unit(n *cluster.Node) (u control.Unit) {
	l.t.Helper()
	must(l.t, json.Unmarshal([]byte(l.says(n, "", "units", "show", "c1", "--json")), &u))
	return u
}

// says runs a command that must succeed and print some words.
func (l *leased) says(n *cluster.Node, words string, args ...string) string {
	l.t.Helper()
	out, err := n.Clsync(args...)
	must(l.t, err)
	if !strings.Contains(out, words) {
		l.t.Errorf("%v on %s does not say %q:\n%s", args, n.Name, words, out)
	}
	return out
}

// fails runs a command that must fail with some words.
func (l *leased) fails(n *cluster.Node, words string, args ...string) {
	l.t.Helper()
	if out, err := n.Clsync(args...); err == nil || !strings.Contains(err.Error(), words) {
		l.t.Errorf("%v on %s does not fail with %q: %s%v", args, n.Name, words, out, err)
	}
}

// problems are those of all nodes that run.
func (l *leased) problems() (all []string) {
	for _, n := range l.Nodes {
		if n.Running() {
			all = append(all, n.Status().Problems...)
		}
	}
	return all
}
