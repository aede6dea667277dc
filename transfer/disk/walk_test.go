package disk

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestWalkHoldsFewDescriptors(t *testing.T) {
	const depth = 1000
	dir := t.TempDir()
	top, err := os.Open(dir)
	if err = errors.Join(err, os.MkdirAll(dir+strings.Repeat("/d", depth), 0o700)); err != nil {
		t.Fatal(err)
	}
	defer top.Close()
	visits, most := 0, 0
	err = walk(top, "d", func(*os.File, string, *unix.Stat_t) error {
		open, err := os.ReadDir("/proc/self/fd")
		visits, most = visits+1, max(most, len(open))
		return err
	})
	if err != nil || visits != depth || most > depth/2 {
		t.Errorf("%d visits with up to %d descriptors: %v", visits, most, err)
	}
}

func TestWalkStaysInside_I7(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	top, err := os.Open(dir)
	if err = errors.Join(err, os.MkdirAll(dir+"/a/b/c", 0o700)); err != nil {
		t.Fatal(err)
	}
	defer top.Close()
	err = walk(top, "a", func(_ *os.File, name string, _ *unix.Stat_t) error {
		if name != "c" {
			t.Errorf("visits %s after its folder was moved away", name)
			return nil
		}
		return os.Rename(dir+"/a/b", outside+"/b")
	})
	if err == nil {
		t.Error("no error")
	}
}
