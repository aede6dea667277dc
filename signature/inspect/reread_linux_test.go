package inspect

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// Through the page cache a scrub would not see a disk that rots.
func TestRereadIsDirectWhereItCanBe(t *testing.T) {
	r, dir := openTestRoot(t)
	name, content := filepath.Join(dir, "f"), []byte("text")
	must(t, os.WriteFile(name, content, 0o600))
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECT, 0)
	possible := err == nil && f.Close() == nil
	direct := false
	l := r.Reread(t.Context(), "f", func(context.Context, int) error {
		open, err := os.ReadDir("/proc/self/fd")
		for _, e := range open {
			fd, _ := strconv.Atoi(e.Name())
			flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
			direct = direct || err == nil && flags&unix.O_DIRECT != 0
		}
		return err
	})
	if l.Err != nil || l.Sig.Hash != signature.HashOf(content) || direct != possible {
		t.Errorf("direct: %v, possible: %v; %+v", direct, possible, l)
	}
}
