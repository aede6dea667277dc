package keep

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/disk"
)

// maxPinned bounds the number of pinned cases.
const maxPinned = 4096

func (st *Store) pinnedDir() string { return st.tree.StatePath("pinned") }

// Pin exempts the variant that loses a case from keep_for and keep_size. The pin ends when an operator
// drops the variant.
func (st *Store) Pin(id signature.Case) error {
	dir := st.pinnedDir()
	all, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = os.MkdirAll(dir, 0o700)
	case err == nil && len(all) >= maxPinned:
		err = fmt.Errorf("the variants of %d cases are kept for good already: drop some (clsync conflicts drop)", len(all))
	}
	if err == nil {
		err = shell.WriteDurably(filepath.Join(dir, SplitCaseName(id)), []byte(clock.Now().UTC().Format(time.RFC3339)+"\n"))
	}
	if err != nil {
		return fmt.Errorf("note that a variant is to be kept for good: %w", err)
	}
	return nil
}

// unpin ends a pin once nothing of its case is left in the conflict store.
func (st *Store) unpin(kase string, left []disk.Conflict) error {
	if slices.ContainsFunc(left, func(k disk.Conflict) bool { return k.Case == kase }) {
		return nil
	}
	if err := os.Remove(filepath.Join(st.pinnedDir(), kase)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no longer note that a variant is to be kept for good: %w", err)
	}
	return nil
}

// unpinned returns the entries that are not pinned.
func (st *Store) unpinned(kept []disk.Conflict) ([]disk.Conflict, error) {
	all, err := os.ReadDir(st.pinnedDir())
	if errors.Is(err, fs.ErrNotExist) {
		return kept, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read what is kept for good: %w", err)
	}
	pinned := map[string]bool{}
	for _, e := range all {
		pinned[e.Name()] = true
	}
	return slices.DeleteFunc(slices.Clone(kept), func(k disk.Conflict) bool { return pinned[k.Case] }), nil
}
