package inspect

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
)

func TestHashContent(t *testing.T) {
	all := make([]byte, 3*chunk+1)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(all) // never fails
	broken := errors.New("broken")
	r := &Root{cfg: RootConfig{Blocks: new(blocks.Cache)}} // each content begins like those before
	for _, size := range []int{0, 1, chunk - 1, chunk, chunk + 1, 2 * chunk, len(all)} {
		h, n, err := r.HashContent(t.Context(), iotest.HalfReader(bytes.NewReader(all[:size])), int64(size))
		if err != nil || n != int64(size) || h != signature.HashOf(all[:size]) {
			t.Errorf("%d bytes: %v of %d, %v", size, h, n, err)
		}
		if _, _, err := r.HashContent(t.Context(), io.MultiReader(bytes.NewReader(all[:size]), iotest.ErrReader(broken)), 0); !errors.Is(err, broken) {
			t.Errorf("an error after %d bytes: %v", size, err)
		}
	}
	for _, at := range []int{len(all) - 1, 2*chunk + 7, chunk - 1, 0} {
		all[at]++
		if h, _, err := r.HashContent(t.Context(), bytes.NewReader(all), int64(len(all))); err != nil || h != signature.HashOf(all) {
			t.Errorf("byte %d is changed: %v, %v", at, h, err)
		}
	}
}

// A cancelling reader never ends, but cancels a context.
type cancelling context.CancelFunc

func (c cancelling) Read(b []byte) (int, error) {
	c()
	return len(b), nil
}

func TestHashContentEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	if _, _, err := new(Root).HashContent(ctx, cancelling(cancel), 0); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
