package root

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// A proof holds for the index it was written for, at that commit or a later one that it
// could not be told of, and nothing else.
func TestContinuityProof_I11(t *testing.T) {
	a, b := signature.Actor{Node: signature.NodeID{1}, Incarnation: 7}, signature.Actor{Node: signature.NodeID{1}, Incarnation: 8}
	path := filepath.Join(t.TempDir(), "index-data")
	proves := func(a signature.Actor, generation uint64) bool {
		t.Helper()
		ok, err := (&ContinuityProof{path: path}).Proves(a, generation)
		if err != nil {
			t.Fatal(err)
		}
		return ok
	}
	if proves(a, 0) {
		t.Error("without a proof the index is proven")
	}
	w := &ContinuityProof{path: path}
	for _, g := range []uint64{1, 5, 6} {
		if err := w.Update(a, g); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	for generation, want := range map[uint64]bool{5: false, 6: true, 7: true} {
		if proves(a, generation) != want {
			t.Errorf("generation %d is proven: %v", generation, !want)
		}
	}
	if proves(b, 6) {
		t.Error("another incarnation is proven")
	}
	sound, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range sound {
		harmed := append([]byte(nil), sound...)
		harmed[i] ^= 0x10
		if err := os.WriteFile(path, harmed, 0o600); err != nil {
			t.Fatal(err)
		}
		if proves(a, 6) {
			t.Errorf("proven by a proof with another byte %d", i)
		}
	}
	if err := os.WriteFile(path, sound[:20], 0o600); err != nil {
		t.Fatal(err)
	}
	if proves(a, 6) {
		t.Error("proven by half a proof")
	}
	// One that cannot be written does not stay behind.
	w = &ContinuityProof{path: path}
	if err := w.Update(a, 9); err != nil {
		t.Fatal(err)
	}
	if err := w.file.Close(); err != nil {
		t.Fatal(err)
	}
	if err := w.Update(a, 10); err == nil {
		t.Error("written into a closed file")
	}
	if _, err := os.Lstat(path); err == nil {
		t.Error("a proof that is behind has stayed")
	}
}

// Only memory loses a proof with the machine's state: on a disk it could be put back
// together with the index.
func TestContinuityProofIsInMemory_I11(t *testing.T) {
	dir := t.TempDir()
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		t.Fatal(err)
	}
	inMemory := st.Type == unix.TMPFS_MAGIC || st.Type == unix.RAMFS_MAGIC
	if w := NewContinuityProof(dir, "data"); (w != nil) != inMemory {
		t.Errorf("a proof in %s: %v, in memory: %v", dir, w != nil, inMemory)
	}
	if w := NewContinuityProof("/dev/shm", "data"); w == nil && unix.Statfs("/dev/shm", &st) == nil && st.Type == unix.TMPFS_MAGIC {
		t.Error("no proof in memory")
	}
	if NewContinuityProof(filepath.Join(dir, "none"), "data") != nil {
		t.Error("a proof in a folder that is not there")
	}
}
