package index

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/clsync/clsync/signature"
)

// Two entries change places beneath an open Store. Each still has its right checksum.
func TestKeysOutOfOrderAreDamage(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, Proof{BootID: "boot", Mount: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var entries [][]byte
	for _, key := range []string{"first", "later"} {
		s.put(tombstones, key, seal(key, nil))
		entries = append(entries, append([]byte(key), seal(key, nil)...))
	}
	if err := s.commit(); err != nil {
		t.Fatal(err)
	}
	all, err := os.ReadFile(filepath.Join(dir, FileName))
	if err != nil {
		t.Fatal(err)
	}
	for i, e := range entries {
		if _, err := s.file.WriteAt(entries[1-i], int64(bytes.Index(all, e))); err != nil {
			t.Fatal(err)
		}
	}
	if s.Tombstones("", func(signature.Path) bool { return true }); !errors.Is(s.Err(), errOrder) {
		t.Error(s.Err())
	}
}
