package replica

import (
	"testing"

	"github.com/clsync/clsync/test/pure"
)

func TestPurity(t *testing.T) {
	pure.Check(t, 8, "cmp", "container/heap", "crypto/sha256", "encoding/binary", "fmt", "iter", "maps", "math", "math/bits", "slices", "strings", "time",
		"github.com/clsync/clsync/signature", "github.com/google/btree")
}
