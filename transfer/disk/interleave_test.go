package disk

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

var allInterleavings = flag.Bool("disk.all", false, "TestInterleavings plays every story with every two actions")

// A user changes files while an apply runs. All his texts differ, and are as long as the others, so that no size gives them away.
type user struct {
	*bench
	texts   int
	wanted  map[string]bool // what he has written, and not replaced himself
	writers []*os.File      // he writes through them with the action "writes", or else after the apply
	delayed []*os.File      // pins of the files whose open waits for a lease
}

func (u *user) text() string {
	u.texts++
	text := fmt.Sprintf("usr%d", u.texts)
	u.wanted[text] = true
	return text
}

// drop is called before he replaces or removes what p has, and returns the name to use: in a folder, one of its own.
func (u *user) drop(p string) string {
	if st, err := os.Lstat(u.at(p)); err == nil && st.IsDir() {
		p += "/in"
	}
	if st, err := os.Lstat(u.at(p)); err == nil {
		delete(u.wanted, u.read(p))
		same := func(f *os.File) bool {
			open, err := f.Stat()
			return err == nil && os.SameFile(st, open) && f.Close() == nil
		}
		u.writers, u.delayed = slices.DeleteFunc(u.writers, same), slices.DeleteFunc(u.delayed, same)
	}
	return p
}

func (u *user) open(p string) {
	if st, err := os.Lstat(u.at(p)); err == nil && st.IsDir() {
		p += "/in"
	}
	w, err := os.OpenFile(u.at(p), os.O_RDWR|os.O_CREATE|unix.O_NONBLOCK, 0o644)
	if errors.Is(err, unix.EWOULDBLOCK) { // the lease is broken now, as by an open that waits
		w, err = os.OpenFile(u.at(p), unix.O_PATH, 0)
		must(u.t, err)
		u.delayed = append(u.delayed, w)
		return
	}
	must(u.t, err)
	u.writers = append(u.writers, w)
}

func (u *user) overwrite(w *os.File) {
	old := make([]byte, 4)
	n, _ := w.ReadAt(old, 0) // it may be empty
	delete(u.wanted, string(old[:n]))
	_, err := w.WriteAt([]byte(u.text()), 0)
	must(u.t, err)
}

// wake ends the opens whose lease has been given back.
func (u *user) wake() {
	u.delayed = slices.DeleteFunc(u.delayed, func(pin *os.File) bool {
		w, err := inspect.Reopen(pin, unix.O_RDWR)
		if errors.Is(err, unix.EWOULDBLOCK) {
			return false
		}
		must(u.t, errors.Join(err, pin.Close()))
		u.writers = append(u.writers, w)
		return true
	})
}

func (u *user) finish() {
	u.wake()
	for _, w := range u.writers {
		u.overwrite(w)
		must(u.t, w.Close())
	}
	u.writers = nil
}

type action struct {
	name string
	do   func(u *user, p string)
}

var actions = []action{
	{"saves", func(u *user, p string) {
		u.write("new", u.text())
		must(u.t, os.Rename(u.at("new"), u.at(u.drop(p))))
	}},
	{"writes", func(u *user, p string) { u.open(p); u.finish() }},
	{"opens", (*user).open},
	{"makes anew", func(u *user, p string) {
		p = u.drop(p)
		must(u.t, os.RemoveAll(u.at(p)))
		u.write(p, u.text())
	}},
	{"removes", func(u *user, p string) { must(u.t, os.RemoveAll(u.at(u.drop(p)))) }},
	{"makes a folder", func(u *user, p string) {
		must(u.t, errors.Join(os.RemoveAll(u.at(u.drop(p))), os.MkdirAll(u.at(p), 0o755)))
		u.write(p+"/in", u.text())
	}},
}

// kill ends the apply where it stands, but for its deferred calls. It can only be the last action.
var kill = action{"kills the daemon", func(*user, string) { panic(errKilled) }}

var errKilled = errors.New("killed")

func (b *bench) applyUnlessKilled(batch []Apply) []Applied {
	defer func() {
		if why := recover(); why != nil && why != errKilled {
			panic(why)
		}
	}()
	return b.apply(batch...)
}

// A story makes the tree, and returns the batch for it. Its paths are f and g.
type story struct {
	name  string
	paths string
	batch func(b *bench) []Apply
}

func (b *bench) held(p, content string, target signature.Signature) Apply {
	b.write(p, content)
	must(b.t, os.Chtimes(b.at(p), time.Time{}, time.Unix(1_500_000_000, 0)))
	l := b.inspectPath(p)
	return Apply{Path: signature.Path(p), Target: target, Expect: l.Sig, Stat: l.Stat}
}

func (a Apply) with(c Content) Apply { a.Content = c; return a }

var stories = []story{
	{"create", "f", func(b *bench) []Apply {
		return []Apply{{Path: "f", Target: file("peer"), Content: b.stage("x", "peer")}}
	}},
	{"replace", "f", func(b *bench) []Apply { return []Apply{b.held("f", "held", file("peer")).with(b.stage("x", "peer"))} }},
	{"keep", "f", func(b *bench) []Apply {
		a := b.held("f", "kept", file("peer")).with(b.stage("x", "peer"))
		a.Keep = "c"
		return []Apply{a}
	}},
	{"amend", "f", func(b *bench) []Apply { return []Apply{b.held("f", "held", file("held"))} }},
	{"remove", "f", func(b *bench) []Apply { return []Apply{b.held("f", "held", gone)} }},
	{"file to folder", "f", func(b *bench) []Apply { return []Apply{b.held("f", "held", kind(signature.Folder))} }},
	{"folder to file", "f", func(b *bench) []Apply {
		must(b.t, os.Mkdir(b.at("f"), 0o755))
		l := b.inspectPath("f")
		return []Apply{{Path: "f", Target: file("peer"), Expect: l.Sig, Stat: l.Stat, Content: b.stage("x", "peer")}}
	}},
	{"remove folder", "f", func(b *bench) []Apply {
		must(b.t, os.Mkdir(b.at("f"), 0o755))
		b.write("f/a.tmp", "temp")
		l := b.inspectPath("f")
		return []Apply{{Path: "f", Target: gone, Expect: l.Sig, Stat: l.Stat}}
	}},
	{"move", "fg", func(b *bench) []Apply {
		g := b.held("g", "move", gone)
		return []Apply{{Path: "f", Target: file("move"), Content: Content{MoveFrom: "g", Sig: g.Expect, Stat: g.Stat}}, g}
	}},
	{"move over", "fg", func(b *bench) []Apply {
		g := b.held("g", "move", gone)
		return []Apply{b.held("f", "held", file("move")).with(Content{MoveFrom: "g", Sig: g.Expect, Stat: g.Stat}), g}
	}},
	{"move removed", "fg", func(b *bench) []Apply {
		g := b.held("g", "move", gone)
		return []Apply{g, b.held("f", "held", file("move")).with(Content{MoveFrom: "g", Sig: g.Expect, Stat: g.Stat})}
	}},
	{"link over", "fg", func(b *bench) []Apply {
		g := b.held("g", "link", gone)
		return []Apply{b.held("f", "held", g.Expect).with(Content{LinkTo: "g", Sig: g.Expect, Stat: g.Stat})}
	}},
	{"copy over", "fg", func(b *bench) []Apply {
		b.write("g", "copy")
		return []Apply{b.held("f", "held", file("copy")).with(Content{CopyFrom: "g"})}
	}},
}

// A turn is an action at the nth instant of an apply.
type turn struct {
	action
	path string
	at   int
}

// usual are the interleavings that run without -disk.all: the story, the first action and the second.
var usual = [][3]string{
	{"replace", "saves", "makes anew"}, // on ext4 his file gets the inode number of ours
	{"replace", "saves", "writes"},
	{"replace", "saves", "opens"},
	{"file to folder", "saves", "saves"},
	{"file to folder", "makes a folder", "kills the daemon"},
	{"remove folder", "opens", "saves"},
}

// A user acts twice during an apply: at any two instants around its renames and checks. Nothing that he has written
// may be lost, or pass for what the apply has made.
func TestInterleavings_I1_I2(t *testing.T) {
	rest(t, 0)
	eachFS(t, func(t *testing.T, b *bench) {
		played := 0
		for _, s := range stories {
			var turns []turn
			for _, a := range actions {
				for _, p := range s.paths {
					turns = append(turns, turn{action: a, path: string(p)})
				}
			}
			for _, first := range turns {
				for _, second := range append(turns, turn{action: kill}) {
					if *allInterleavings || slices.Contains(usual, [3]string{s.name, first.name, second.name}) {
						played += b.atAllInstants(s, first, second)
					}
				}
			}
		}
		if t.Logf("%d interleavings", played); played < 10*len(usual) {
			t.Error("too few")
		}
	})
}

// atAllInstants returns how many interleavings it has played to their end.
func (b *bench) atAllInstants(s story, first, second turn) (played int) {
	for ; ; first.at++ {
		done := 0
		for second.at = first.at; ; second.at++ {
			if done = b.interleave(s, first, second); done < 2 {
				break
			}
			played++
		}
		if done == 0 {
			return played
		}
	}
}

// interleave plays a story, and returns how many of the turns were taken before the apply ended.
func (b *bench) interleave(s story, turns ...turn) (done int) {
	batch := s.batch(b)
	u := &user{bench: b, wanted: map[string]bool{"kept": batch[0].Keep != ""}}
	told, now := s.name, 0
	instant := func(step string, _ signature.Path) {
		for u.wake(); done < len(turns) && turns[done].at == now; {
			m := turns[done]
			done++
			told += fmt.Sprintf(", %s %s at %d (%s)", m.name, m.path, now, step)
			m.do(u, m.path)
		}
		now++
	}
	failpoint = instant
	renameat2 = func(from int, name string, to int, as string, flags uint) error {
		if strings.HasSuffix(name, part) { // the end of a private copy
			return unix.Renameat2(from, name, to, as, flags)
		}
		instant("before a rename", "")
		err := unix.Renameat2(from, name, to, as, flags)
		instant("after a rename", "")
		return err
	}
	results := b.applyUnlessKilled(batch)
	failpoint, renameat2 = func(string, signature.Path) {}, unix.Renameat2
	u.finish()
	for _, r := range results {
		if l := b.inspectPath(string(r.Path)); r.Found.Err == nil && r.Found.Sig.Type == signature.File && l.Stat.Same(r.Found.Stat) && l.Sig != r.Found.Sig {
			b.t.Errorf("%s: the change of %s is hidden", told, r.Path)
		}
	}
	if swept, err := b.tree.SweepGrace(context.Background()); err != nil || swept.Resting > 0 {
		b.t.Fatalf("%s: %d rest, %v", told, swept.Resting, err)
	}
	for _, text := range b.contents() {
		delete(u.wanted, text)
	}
	for text, wanted := range u.wanted {
		if wanted {
			b.t.Errorf("%s: %s is lost", told, text)
		}
	}
	for _, c := range b.kept() {
		must(b.t, b.tree.RemoveConflict(c.ID))
	}
	must(b.t, errors.Join(os.RemoveAll(b.at("f")), os.RemoveAll(b.at("g")), b.tree.RemoveBatch("b1")))
	b.clean()
	return done
}

// contents returns those of the tree and the conflict store.
func (b *bench) contents() (all []string) {
	must(b.t, filepath.WalkDir(b.dir, func(p string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case filepath.Base(filepath.Dir(p)) == signature.Private && e.IsDir() && e.Name() != "conflicts":
			return fs.SkipDir
		case e.Type().IsRegular():
			all = append(all, b.read(p[len(b.dir):]))
		}
		return nil
	}))
	return all
}
