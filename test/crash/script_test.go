package crash

import (
	"fmt"
	"os"
	"time"

	"github.com/clsync/clsync/signature"
)

// big is large enough for a lane of its own, with a delta.
const big = 2 << 20

// changes makes a round of changes of every kind, on both nodes, waiting after each
// step for the other node to have it. It ends when b does.
func (w *world) changes() {
	w.t.Helper()
	w.round++
	for step := range 3 {
		for i, h := range w.hands {
			if w.b.Ended(0) {
				return
			}
			h.synced = i == 1 && step != 1
			w.step(h, step)
			if i == 0 && h.err != nil {
				w.t.Fatalf("a cannot write: %v", h.err)
			}
			w.await(i)
		}
		if step == 1 && !w.b.Ended(0) {
			w.conflict()
		}
	}
}

func (w *world) step(h *hand, step int) {
	dir, last := fmt.Sprintf("%s%d/", h.seed, w.round), fmt.Sprintf("%s%d", h.seed, w.round-1)
	f := func(i int) string { return fmt.Sprintf("%sf%d", dir, i) }
	switch step {
	case 0:
		h.mkdir(dir[:len(dir)-1])
		h.mkdir(dir + "sub")
		for i := range 5 {
			h.write(f(i), 2000+i)
		}
		h.write(dir+"sub/in", 100)
		h.replace(dir+"big", big)
		h.write(dir+"empty", 0)
	case 1:
		h.replace(f(0), 3000)
		h.write(f(1), 4000)
		h.chmod(f(2), 0o600)
		h.rename(f(3), dir+"renamed")
		h.symlink(dir+"s", "anywhere")
		h.link(f(4), dir+"linked")
		h.patch(dir+"big", 1000)
		h.mkdir(dir + "none")
	case 2:
		h.remove(f(0))
		h.remove(f(1))
		h.mkdir(f(1))
		h.write(f(1)+"/in", 50)
		h.remove(dir + "s")
		h.write(dir+"s", 70)
		h.removeAll(dir + "none")
		if w.round > 1 {
			h.removeAll(last)
		}
	}
}

// conflict writes to one path on both nodes while neither looks.
func (w *world) conflict() {
	w.t.Helper()
	// A btrfs that has lost its power still takes writes, and they are gone with it. Nor
	// may b be let go on while a cut has stopped it.
	w.hands[1].gate.Lock()
	defer w.hands[1].gate.Unlock()
	if w.hands[1].err != nil {
		return
	}
	p := fmt.Sprintf("c%d", w.round)
	w.b.Pause()
	w.a.Pause()
	defer w.a.Cont()
	defer w.b.Cont()
	// The later one is shown, so that b has to put its own away.
	for _, h := range []*hand{w.hands[1], w.hands[0]} {
		time.Sleep(signature.Tick) // a stamp is never later than the ctime, and within a tick both get the same
		b := h.content(500)
		if err := os.WriteFile(h.abs(p), b, 0o644); err != nil {
			return // the power is gone
		}
		if err := syncPath(h.abs(p)); err != nil {
			return
		}
		if err := syncPath(h.root); err != nil {
			return
		}
		w.both, w.kept = append(w.both, p), append(w.kept, b)
	}
}
