package classic

import (
	"os"
	"testing"
	"time"
)

// The owner of the destination puts a link in the place of our folder there.
func TestAsideFollowsNoLink(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("a/f", "first")
	w.write("b/f", "own")
	w.write("victim/aside/x", "")
	w.start(`clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b --modification-signature '*'; echo yes >/ended`)
	w.eventually("the first copy", 20*time.Second, func() bool { return w.read("b/.clsync/aside/f") == "own" })
	w.check(os.Rename(w.path("b/.clsync"), w.path("away")))
	w.check(os.Symlink("/victim", w.path("b/.clsync")))
	w.write("a/f", "second")
	w.eventually("the next run", 20*time.Second, func() bool { return w.read("b/f") == "second" || w.read("ended") == "yes\n" })
	if made, err := os.ReadDir(w.path("victim/aside")); err != nil || len(made) != 1 {
		t.Errorf("outside the destination: %v, %v", made, err)
	}
}
