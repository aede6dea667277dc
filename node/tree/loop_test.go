package tree

import (
	"errors"
	"os"
	"testing"

	"github.com/clsync/clsync/signature/index"
)

func TestOnlyAFailedIndexExcusesAPanic_I11(t *testing.T) {
	store, err := index.Open(t.TempDir(), index.Proof{BootID: "boot"})
	if err != nil {
		t.Fatal(err)
	}
	tree := Tree{index: store}
	step := func() (escaped any, err error) {
		defer func() { escaped = recover() }()
		defer tree.survivePanicOfFailedIndex(&err)
		panic("a record is gone")
	}
	if escaped, err := step(); escaped == nil || err != nil {
		t.Errorf("with a sound index: panic %v, error %v", escaped, err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	if escaped, err := step(); escaped != nil || !errors.Is(err, os.ErrClosed) {
		t.Errorf("with a failed index: panic %v, error %v", escaped, err)
	}
}
