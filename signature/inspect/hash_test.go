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
)

func TestHashContent(t *testing.T) {
	all := make([]byte, 3*chunk+1)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(all) // never fails
	broken := errors.New("broken")
	for _, size := range []int{0, 1, chunk - 1, chunk, chunk + 1, 2 * chunk, len(all)} {
		h, n, err := hashContent(t.Context(), iotest.HalfReader(bytes.NewReader(all[:size])))
		if err != nil || n != int64(size) || h != signature.HashOf(all[:size]) {
			t.Errorf("%d bytes: %v of %d, %v", size, h, n, err)
		}
		if _, _, err := hashContent(t.Context(), io.MultiReader(bytes.NewReader(all[:size]), iotest.ErrReader(broken))); !errors.Is(err, broken) {
			t.Errorf("an error after %d bytes: %v", size, err)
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
	if _, _, err := hashContent(ctx, cancelling(cancel)); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
