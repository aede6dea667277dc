package e2e

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

const (
	blockSize = 4096
	blocks    = 300 << 20 / blockSize
)

// TestRewriteInPlace_I4 rewrites 300 MB in place, front to back, while they are
// pushed. Each block carries its generation and its number. What a reader on b
// sees must be a state that a had: one generation, or the newer one in front of
// the one before it. rsync by itself delivers the reverse, with exit status 0.
func TestRewriteInPlace_I4(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{
		Nodes: 2, DiskSize: 2 << 30, TreeConfig: `big_delay = "0s"` + "\n", Config: `log_level = "debug"` + "\n",
	})
	a, b := c.Nodes[0], c.Nodes[1]
	tmp := a.Beside() + "/big"
	f, err := os.Create(tmp)
	must(t, err)
	defer f.Close()
	must(t, rewrite(f, 1, 0))
	must(t, os.Rename(tmp, a.Path("big")))
	c.Until("a push is under way", longWait, func() string { return arriving(b) })

	stop := make(chan struct{})
	g, ctx := errgroup.WithContext(t.Context())
	var states atomic.Int32
	var mixed int
	shown := map[string]bool{} // digests of what b had
	g.Go(func() error {
		look := time.NewTicker(time.Millisecond)
		defer look.Stop()
		var examined unix.Stat_t
		for {
			select {
			case <-stop:
				return nil
			case <-ctx.Done():
				return nil
			case <-look.C:
			}
			var now unix.Stat_t
			err := unix.Stat(b.Path("big"), &now)
			if errors.Is(err, os.ErrNotExist) && states.Load() == 0 {
				continue // the first push is under way
			}
			if err == nil && now.Ino == examined.Ino && now.Ctim == examined.Ctim {
				continue // a write in place would change the ctime
			}
			examined = now
			newest, boundary, digest, err := examine(b.Path("big"))
			if err != nil {
				return fmt.Errorf("b showed what a never had: %w", err)
			}
			states.Add(1)
			shown[digest] = true
			if boundary > 0 {
				mixed++
			}
			if newest == 0 {
				return errors.New("the file is empty")
			}
		}
	})
	awaitStates := func(n int32) {
		c.Until("read on b", longWait, func() string {
			if seen := states.Load(); seen < n && ctx.Err() == nil {
				return fmt.Sprintf("%d of %d states seen", seen, n)
			}
			return ""
		})
	}
	must(t, rewrite(f, 2, time.Second))
	awaitStates(1) // from here on b has a file that could be torn
	const last = 5
	for gen := uint64(3); gen <= last; gen++ {
		must(t, rewrite(f, gen, time.Second))
		c.Until("the next push is under way", longWait, func() string { return arriving(b) })
	}
	c.WaitIdentical(longWait)
	awaitStates(2)
	close(stop)
	must(t, g.Wait())
	newest, boundary, _, err := examine(b.Path("big"))
	if err != nil || newest != last || boundary != 0 {
		t.Errorf("in the end b has generation %d with a boundary at %d, %v", newest, boundary, err)
	}
	log := b.Log()
	for digest := range shown {
		if !strings.Contains(log, "content="+digest) {
			t.Errorf("b had content %s, which no version names", digest)
		}
	}
	t.Logf("b was read %d times, %d of them across a boundary that a had too; contents seen: %d", states.Load(), mixed, len(shown))
	c.AssertNoStaging()
}

// arriving says why no content is arriving in a node's staging.
func arriving(n *cluster.Node) string {
	some := false
	err := filepath.WalkDir(n.Path(".clsync"), func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // it may go meanwhile
		}
		fi, err := d.Info()
		some = some || err == nil && fi.Size() > 1<<20
		return nil
	})
	if err != nil || !some {
		return fmt.Sprint("nothing is in staging ", err)
	}
	return ""
}

// rewrite writes all blocks in place, front to back, taking about that long.
func rewrite(f *os.File, gen uint64, during time.Duration) error {
	block := make([]byte, blockSize)
	for i := range uint64(blocks) {
		for o := 0; o < blockSize; o += 16 {
			binary.BigEndian.PutUint64(block[o:], gen)
			binary.BigEndian.PutUint64(block[o+8:], i)
		}
		if _, err := f.WriteAt(block, int64(i)*blockSize); err != nil {
			return err
		}
		if i%(blocks/100) == 0 {
			time.Sleep(during / 100) // the pace of the writer
		}
	}
	return nil
}

// examine reads the file and returns the newest generation in it, the block at which the
// one before it begins, 0 if there is none, and the SHA-256 of all.
func examine(path string) (newest, boundary uint64, digest string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, 0, "", err
	}
	defer f.Close()
	buf := make([]byte, 256*blockSize)
	var last uint64
	sum := sha256.New()
	for i := uint64(0); ; {
		n, err := io.ReadFull(f, buf)
		sum.Write(buf[:n])
		for block := buf[:n]; len(block) >= blockSize; block = block[blockSize:] {
			gen := binary.BigEndian.Uint64(block)
			for o := 0; o < blockSize; o += 16 {
				if binary.BigEndian.Uint64(block[o:]) != gen || binary.BigEndian.Uint64(block[o+8:]) != i {
					return 0, 0, "", fmt.Errorf("block %d is torn or out of place", i)
				}
			}
			switch {
			case i == 0:
				newest = gen
			case gen == last:
			case gen == newest-1 && boundary == 0:
				boundary = i
			default:
				return 0, 0, "", fmt.Errorf("block %d is of generation %d, the one before of %d, the first of %d", i, gen, last, newest)
			}
			last = gen
			i++
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			if i != blocks || n%blockSize != 0 {
				return 0, 0, "", fmt.Errorf("%d blocks, want %d", i, blocks)
			}
			return newest, boundary, hex.EncodeToString(sum.Sum(nil)), nil
		}
		if err != nil {
			return 0, 0, "", err
		}
	}
}
