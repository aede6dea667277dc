package root

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// A ContinuityProof is a file in the run folder, which is in memory, with the actor and generation of
// an index. An index that is behind it was rolled back. If the file is absent, the machine was
// rebooted or copied. It lets an incarnation outlive a restart of the service, which the mount ID
// cannot do: under systemd every start sees the trees through new mounts.
type ContinuityProof struct {
	path string
	file *os.File // opened by the first Update
}

// AnyMount replaces the mount ID in the index.Proof of an index that has a ContinuityProof.
const AnyMount = math.MaxUint64

// proofLen is: node, incarnation, generation, CRC-32C.
const proofLen = 16 + 8 + 8 + 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// NewContinuityProof returns the proof of a tree. It returns nil if the run folder is not in memory,
// since the file could then be rolled back together with the index.
func NewContinuityProof(runDir, tree string) *ContinuityProof {
	var st unix.Statfs_t
	if err := unix.Statfs(runDir, &st); err != nil || st.Type != unix.TMPFS_MAGIC && st.Type != unix.RAMFS_MAGIC {
		return nil
	}
	return &ContinuityProof{path: filepath.Join(runDir, "index-"+tree)}
}

// Proves reports whether an index of that actor and generation is the one that was written last.
func (w *ContinuityProof) Proves(a signature.Actor, generation uint64) (bool, error) {
	b, err := os.ReadFile(w.path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read continuity proof of the index: %w", err)
	}
	if len(b) != proofLen {
		return false, nil
	}
	says := binary.BigEndian.Uint64(b[24:])
	return bytes.Equal(b, encodeProof(a, says)) && generation >= says, nil
}

// Update follows each commit. If the write fails it removes the file, since a stale proof would accept
// a rolled back index.
func (w *ContinuityProof) Update(a signature.Actor, generation uint64) error {
	err := w.write(encodeProof(a, generation))
	if err == nil {
		return nil
	}
	if rerr := os.Remove(w.path); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, rerr)
	}
	return fmt.Errorf("write continuity proof of the index: %w", err)
}

func (w *ContinuityProof) write(b []byte) error {
	if w.file == nil {
		f, err := os.OpenFile(w.path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
		if err != nil {
			return err
		}
		w.file = f
	}
	_, err := w.file.WriteAt(b, 0)
	return err
}

func (w *ContinuityProof) Close() error {
	if w == nil || w.file == nil {
		return nil
	}
	return w.file.Close()
}

func encodeProof(a signature.Actor, generation uint64) []byte {
	b := append(make([]byte, 0, proofLen), a.Node[:]...)
	b = binary.BigEndian.AppendUint64(b, a.Incarnation)
	b = binary.BigEndian.AppendUint64(b, generation)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}
