package lease

import (
	"testing"

	"github.com/clsync/clsync/test/pure"
)

func TestPurity(t *testing.T) {
	pure.Check(t, 3, "cmp", "slices", "time", "github.com/clsync/clsync/signature")
}
