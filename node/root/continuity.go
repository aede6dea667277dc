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

// A ContinuityProof stands in the run folder, in memory, and says how far an index has got and
// whose it is. An index that is behind it was put back to an earlier state; where there
// is none, the machine was started anew, or copied. With it an incarnation outlives a
// restart of the service, which under systemd sees its trees through new mounts each time.
type ContinuityProof struct {
	path string
	file *os.File // opened at the first note
}

// AnyMount takes the place of a mount in the proof of an index that has a witness.
const AnyMount = math.MaxUint64

// proofLen is: node, incarnation, generation, CRC-32C.
const proofLen = 16 + 8 + 8 + 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// NewContinuityProof returns the witness of a tree, or nil if the run folder is not in memory:
// then it could be put back together with the index.
func NewContinuityProof(runDir, tree string) *ContinuityProof {
	var st unix.Statfs_t
	if err := unix.Statfs(runDir, &st); err != nil || st.Type != unix.TMPFS_MAGIC && st.Type != unix.RAMFS_MAGIC {
		return nil
	}
	return &ContinuityProof{path: filepath.Join(runDir, "index-"+tree)}
}

// Proves tells whether an index of that actor and generation is the one that was written
// last.
func (w *ContinuityProof) Proves(a signature.Actor, generation uint64) (bool, error) {
	b, err := os.ReadFile(w.path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read witness of the index: %w", err)
	}
	if len(b) != proofLen {
		return false, nil
	}
	says := binary.BigEndian.Uint64(b[24:])
	return bytes.Equal(b, encodeProof(a, says)) && generation >= says, nil
}

// Update follows a commit. A witness that cannot be written is removed: one that stays
// behind would let an earlier state pass.
func (w *ContinuityProof) Update(a signature.Actor, generation uint64) error {
	err := w.write(encodeProof(a, generation))
	if err == nil {
		return nil
	}
	if rerr := os.Remove(w.path); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, rerr)
	}
	return fmt.Errorf("write witness of the index: %w", err)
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
