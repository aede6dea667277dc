package shell

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"

	"github.com/clsync/clsync/node/unit"
)

// StatePath returns a path in the tree's state folder.
func (t *Tree) StatePath(elem ...string) string {
	return filepath.Join(t.Node.Config().StateDir, "trees", t.Name, filepath.Join(elem...))
}

// UnitFile returns the path of a state file about one unit. The name is hashed, since it may be long.
func (t *Tree) UnitFile(kind string, u unit.Name) string {
	sum := sha256.Sum256([]byte(u))
	return t.StatePath(kind + "-" + hex.EncodeToString(sum[:12]) + ".json")
}

// WriteDurably replaces a file of the state folder, so that a power cut leaves the new one.
func WriteDurably(path string, b []byte) error {
	if err := renameio.WriteFile(path, b, 0o600, renameio.WithTempDir(filepath.Dir(path))); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// WriteJSON stores v durably.
func WriteJSON(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return WriteDurably(path, append(b, '\n'))
}

// ReadJSON leaves v as it is if there is no such file.
func ReadJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
