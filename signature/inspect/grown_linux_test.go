package inspect

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/clsync/clsync/signature"
)

// A spyContext tells when it is checked, as it is before each chunk is hashed.
type spyContext struct {
	context.Context
	checked func()
}

func (c *spyContext) Err() error {
	c.checked()
	return c.Context.Err()
}

func TestGrownFileNeedNotRestWhileItIsHashed(t *testing.T) {
	r, dir := openTestRoot(t)
	name, was := filepath.Join(dir, "log"), signature.Signature{Type: signature.File}
	for _, size := range []int64{1, chunk - 1, chunk, 3*chunk + 1, maxHeld} {
		content := make([]byte, size)
		_, err := rand.NewChaCha8([32]byte{}).Read(content)
		must(t, err)
		inspect := func(afterStat, whileHashed func()) signature.Inspection {
			must(t, os.WriteFile(name, content, 0o600))
			cancelable, cancel := context.WithCancel(t.Context())
			defer cancel()
			if whileHashed == nil {
				whileHashed = cancel
			}
			ctx := &spyContext{cancelable, func() {}}
			l, _ := r.InspectUnless(ctx, "log", was, signature.Stat{}, func(signature.Stat) bool {
				afterStat()
				ctx.checked = whileHashed
				return false
			})
			return l
		}
		rest := func() {}
		grow := func() { must(t, os.Truncate(name, size+1)) }
		empty := func() { must(t, os.Truncate(name, 0)) }
		for _, write := range []func(){grow, empty} {
			if l := inspect(rest, write); l.Err != nil || l.Sig.Hash != signature.HashOf(content) || l.Sig.Size != size || l.Stat.Size != size {
				t.Errorf("%d bytes, written to while hashed: %+v", size, l)
			}
			if l := inspect(write, rest); !errors.Is(l.Err, ErrChanging) {
				t.Errorf("%d bytes, written to while read: %+v", size, l)
			}
		}
		if l := inspect(rest, nil); !errors.Is(l.Err, context.Canceled) || l.Sig.Type != signature.Unknown {
			t.Errorf("%d bytes, canceled: %+v", size, l)
		}
	}
}
