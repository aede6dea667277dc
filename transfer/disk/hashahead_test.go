package disk

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
)

// stagingWithMidstates returns a Staging with the folder that its batch b1 has for rsync.
func stagingWithMidstates(t *testing.T) (*Staging, string) {
	if blocks.Tagged() == 0 {
		t.Skip("this processor has no fast GMAC, so nothing is hashed ahead")
	}
	root, err := inspect.OpenRoot(t.TempDir(), inspect.RootConfig{Blocks: new(blocks.Cache)})
	must(t, err)
	tree, err := Open(root, Config{})
	must(t, err)
	staged := tree.Staging()
	t.Cleanup(func() { must(t, errors.Join(staged.Close(), tree.Close(), root.Close())) })
	dir, err := tree.Batch("b1")
	must(t, err)
	return staged, dir
}

func TestRsyncRewritesWhatWasHashedAhead_I4(t *testing.T) {
	staged, dir := stagingWithMidstates(t)
	content := make([]byte, 3*blocks.Chunk+5)
	rand.NewChaCha8([32]byte{}).Read(content)
	ahead := make(chan error, 1)
	go func() { ahead <- staged.HashAhead(t.Context(), "b1", "f", int64(len(content))) }()
	f, err := os.Create(dir + "/.f.Ab3dEf")
	must(t, err)
	for piece := range slices.Chunk(content, 100_000) {
		_, err := f.Write(piece)
		must(t, err)
	}
	must(t, <-ahead)

	content[blocks.Chunk+1]++
	_, err = f.WriteAt(content, 0)
	must(t, errors.Join(err, f.Close(), os.Rename(f.Name(), dir+"/f")))
	if h, _, err := staged.Collect(t.Context(), "b1", "f"); err != nil || h != signature.HashOf(content) {
		t.Errorf("%v, %v; want the hash of what the file has now", h, err)
	}
}

func TestHashAheadEnds_I7(t *testing.T) {
	for name, c := range map[string]struct {
		make func(at string) error
		want error
	}{
		"rsync writes nothing": {func(string) error { return nil }, context.DeadlineExceeded},
		"it stops halfway":     {func(at string) error { return os.WriteFile(at, []byte("ha"), 0o600) }, context.DeadlineExceeded},
		"it writes too much":   {func(at string) error { return os.WriteFile(at, []byte("too much"), 0o600) }, nil},
		"a symlink":            {func(at string) error { return os.Symlink("/dev/zero", at) }, inspect.ErrKind},
		"a fifo":               {func(at string) error { return unix.Mkfifo(at, 0o600) }, inspect.ErrKind},
	} {
		t.Run(name, func(t *testing.T) {
			staged, dir := stagingWithMidstates(t)
			must(t, c.make(dir+"/f"))
			ctx := t.Context()
			if c.want == context.DeadlineExceeded {
				var cancel func()
				ctx, cancel = context.WithTimeout(ctx, 3*aheadEvery)
				defer cancel()
			}
			if err := staged.HashAhead(ctx, "b1", "f", 4); !errors.Is(err, c.want) {
				t.Errorf("%v, want %v", err, c.want)
			}
		})
	}
}
