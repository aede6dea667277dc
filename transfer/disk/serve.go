package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// stagedFolder makes the folders above p in the folder that a batch has for rsync, and opens the last.
func (t *Tree) stagedFolder(batch string, p signature.Path) (*os.File, error) {
	if err := checkName(batch); err != nil {
		return nil, err
	}
	dir, err := makeFolder(t.dirs[staging], batch)
	if err != nil {
		return nil, err
	}
	parent, ok := p.Parent()
	if !ok {
		return dir, nil
	}
	for name := range parent.Names() {
		next, err := makeFolder(dir, name)
		dir.Close()
		if err != nil {
			return nil, err
		}
		dir = next
	}
	return dir, nil
}

// A Source locates a content outside the live tree: in the conflict store or in a snapshot.
type Source struct {
	Kept, Snapshot string
	Name           string // within a snapshot of several files
}

// A Serving is a temporary folder in which contents are linked under the paths that a peer asked for.
type Serving struct {
	*os.File
	t  *Tree
	id string
}

// Close removes the folder; the contents stay where they are.
func (s *Serving) Close() error { return errors.Join(s.File.Close(), s.t.RemoveBatch(s.id)) }

// Serve makes a Serving with each source at its path, and returns the paths whose source
// still exists. If there are none, the Serving is nil.
func (t *Tree) Serve(id string, want map[signature.Path]Source) (*Serving, map[signature.Path]bool, error) {
	found := map[signature.Path]bool{}
	for p, from := range want {
		err := t.linkFrom(id, p, from)
		if inspect.IsAbsent(err) || errors.Is(err, ErrNoConflict) {
			continue // an operator has removed it, or a later snapshot has taken its place
		}
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("serve %s: %w", p.Quote(), err), t.RemoveBatch(id))
		}
		found[p] = true
	}
	if len(found) == 0 {
		return nil, nil, t.RemoveBatch(id)
	}
	dir, err := openFolder(t.dirs[staging], id)
	if err != nil {
		return nil, nil, fmt.Errorf("serve: %w", err)
	}
	return &Serving{dir, t, id}, found, nil
}

func (t *Tree) linkFrom(id string, p signature.Path, from Source) error {
	entry, err := t.openSource(from)
	if err != nil {
		return err
	}
	defer entry.Close()
	dir, err := t.stagedFolder(id, p)
	if err != nil {
		return err
	}
	defer dir.Close()
	name := content
	if from.Name != "" {
		name = stagedName(from.Name)
	}
	if err := unix.Linkat(int(entry.Fd()), name, int(dir.Fd()), p.Base(), 0); err != nil {
		return &os.LinkError{Op: "link", Old: filepath.Join(entry.Name(), name), New: p.Quote(), Err: err}
	}
	return nil
}

func (t *Tree) openSource(from Source) (*os.File, error) {
	if from.Snapshot == "" {
		return t.openEntry(from.Kept)
	}
	if err := checkName(from.Snapshot); err != nil {
		return nil, err
	}
	if from.Name != "" {
		return openFolder(t.dirs[staging], from.Snapshot+contentsSuffix)
	}
	return openFolder(t.dirs[staging], from.Snapshot)
}
