package crash

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/compare"
)

// A state is what a path shows. The zero state is that of nothing.
type state struct {
	kind   uint32 // S_IFREG and so on
	sum    compare.Sum
	mode   uint32 // of files
	target string
}

func (s state) String() string {
	switch s.kind {
	case 0:
		return "nothing"
	case unix.S_IFREG:
		return fmt.Sprintf("a file %x of mode %o", s.sum, s.mode)
	case unix.S_IFDIR:
		return "a folder"
	}
	return fmt.Sprintf("a link to %q", s.target)
}

func stateOf(e *compare.Entry) state {
	if e == nil {
		return state{}
	}
	s := state{kind: e.Type, target: e.Target}
	if e.Type == unix.S_IFREG {
		s.sum, s.mode = e.Sum, e.Mode
	}
	return s
}

// A life is what one path was made to show, in order, by the one node that writes
// to it.
type life struct {
	states []state
	floor  int  // what the tree shows in the end is this or a later one
	acked  int  // and this or a later one the disk of the other node
	vague  bool // not synced and not acknowledged: a power cut may leave anything
}

func (l *life) now() state { return l.states[len(l.states)-1] }

// allows tells whether a state is one of those from the index on.
func (l *life) allows(s state, from int) bool { return slices.Contains(l.states[from:], s) }

// A hand writes beneath one node's tree and remembers what it left. On an error it
// writes no more: the disk is gone.
type hand struct {
	root   string
	lives  map[string]*life
	synced bool // each change is synced
	safe   bool // the disk does not lose what is not
	err    error
	n      int
	seed   string

	// gate is held while a change is made, and by who takes the power away where
	// that must not come in the middle of one.
	gate sync.Mutex
}

func newHand(root, seed string) *hand {
	return &hand{root: root, seed: seed, lives: map[string]*life{}}
}

// acknowledged notes that all of it is on the disk of the other node.
func (h *hand) acknowledged() {
	for _, l := range h.lives {
		l.acked, l.floor, l.vague = len(l.states)-1, len(l.states)-1, false
	}
}

// arrived tells whether a tree shows the last of all that is not acknowledged.
func (h *hand) arrived(root string) bool {
	for p, l := range h.lives {
		if l.acked < len(l.states)-1 && look(filepath.Join(root, p)) != l.now() {
			return false
		}
	}
	return true
}

// look returns what one path shows, nothing where it cannot be read.
func look(p string) state {
	st, err := os.Lstat(p)
	if err != nil {
		return state{}
	}
	switch {
	case st.IsDir():
		return state{kind: unix.S_IFDIR}
	case st.Mode().IsRegular():
		b, err := os.ReadFile(p)
		if err != nil {
			return state{}
		}
		return file(b, uint32(st.Mode().Perm()))
	}
	target, err := os.Readlink(p)
	if err != nil {
		return state{}
	}
	return state{kind: unix.S_IFLNK, target: target}
}

func (h *hand) abs(p string) string { return filepath.Join(h.root, p) }

// content is unique.
func (h *hand) content(size int) []byte {
	h.n++
	b := fmt.Appendf(nil, "%s %d\n", h.seed, h.n)
	for sum := sha256.Sum256(b); len(b) < size; sum = sha256.Sum256(sum[:]) {
		b = append(b, sum[:]...)
	}
	return b
}

// do makes a change of paths, which then show what is given, by way of other states.
func (h *hand) do(change func() error, now map[string]state, by ...state) {
	h.gate.Lock()
	defer h.gate.Unlock()
	if h.err != nil {
		return
	}
	for p, s := range now {
		l := h.lives[p]
		if l == nil {
			l = &life{states: []state{{}}}
			h.lives[p] = l
		}
		l.states = append(append(l.states, by...), s)
		l.vague = !h.safe
	}
	if h.err = change(); h.err != nil {
		return
	}
	if h.synced {
		for p, s := range now {
			if h.err = h.fsync(p, s); h.err != nil {
				return
			}
		}
	}
	for p := range now {
		if l := h.lives[p]; h.synced || h.safe {
			l.floor, l.vague = len(l.states)-1, false
		}
	}
}

// fsync makes a path durable as a careful program does: it, and the folder it is in.
func (h *hand) fsync(p string, s state) error {
	if s.kind == unix.S_IFREG || s.kind == unix.S_IFDIR {
		if err := syncPath(h.abs(p)); err != nil {
			return err
		}
	}
	// The folder may have gone with what was in it.
	if err := syncPath(filepath.Dir(h.abs(p))); err != nil && !os.IsNotExist(err) {
		return err
	}
	return nil
}

func syncPath(p string) error {
	f, err := os.Open(p)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

func file(b []byte, mode uint32) state {
	return state{kind: unix.S_IFREG, sum: compare.SumOf(b), mode: mode}
}

// write truncates and writes: an empty file shows for a moment.
func (h *hand) write(p string, size int) {
	b := h.content(size)
	mode := uint32(0o644)
	if l := h.lives[p]; l != nil && l.now().kind == unix.S_IFREG {
		mode = l.now().mode
	}
	h.do(func() error { return os.WriteFile(h.abs(p), b, 0o644) }, map[string]state{p: file(b, mode)}, file(nil, mode))
}

// replace writes a new file and renames it over the old one, as editors do.
func (h *hand) replace(p string, size int) {
	b := h.content(size)
	h.do(func() error {
		tmp := filepath.Join(filepath.Dir(h.root), "beside", "tmp")
		if err := os.WriteFile(tmp, b, 0o644); err != nil {
			return err
		}
		if h.synced {
			if err := syncPath(tmp); err != nil {
				return err
			}
		}
		return os.Rename(tmp, h.abs(p))
	}, map[string]state{p: file(b, 0o644)})
}

// patch overwrites a piece in the middle.
func (h *hand) patch(p string, size int) {
	if h.err != nil {
		return
	}
	whole, err := os.ReadFile(h.abs(p))
	if err != nil {
		h.err = err
		return
	}
	piece, at := h.content(size), int64(len(whole)/2)
	copy(whole[at:], piece)
	h.do(func() error {
		f, err := os.OpenFile(h.abs(p), os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.WriteAt(piece, at)
		return err
	}, map[string]state{p: file(whole, 0o644)})
}

func (h *hand) mkdir(p string) {
	h.do(func() error { return os.Mkdir(h.abs(p), 0o755) }, map[string]state{p: {kind: unix.S_IFDIR}})
}

func (h *hand) chmod(p string, mode uint32) {
	s := h.lives[p].now()
	s.mode = mode
	h.do(func() error { return os.Chmod(h.abs(p), os.FileMode(mode)) }, map[string]state{p: s})
}

func (h *hand) rename(from, to string) {
	now := map[string]state{}
	for p, l := range h.lives {
		if p == from || strings.HasPrefix(p, from+"/") {
			now[to+p[len(from):]], now[p] = l.now(), state{}
		}
	}
	h.do(func() error { return os.Rename(h.abs(from), h.abs(to)) }, now)
}

func (h *hand) symlink(p, target string) {
	h.do(func() error { return os.Symlink(target, h.abs(p)) }, map[string]state{p: {kind: unix.S_IFLNK, target: target}})
}

func (h *hand) link(from, to string) {
	h.do(func() error { return os.Link(h.abs(from), h.abs(to)) }, map[string]state{to: h.lives[from].now()})
}

func (h *hand) remove(p string) {
	h.do(func() error { return os.Remove(h.abs(p)) }, map[string]state{p: {}})
}

func (h *hand) removeAll(p string) {
	gone := map[string]state{}
	for q, l := range h.lives {
		if (q == p || len(q) > len(p) && q[:len(p)+1] == p+"/") && l.now().kind != 0 {
			gone[q] = state{}
		}
	}
	h.do(func() error { return os.RemoveAll(h.abs(p)) }, gone)
}
