package point

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// format is the first value in the file of point records. If the file is lost, changes are applied
// file by file until the next point.
const format = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeFile writes the records of a tree: one value, and its CRC-32C.
func encodeFile(all []replica.PointRecord) []byte {
	w := wire.NewWriter()
	w.Array(2)
	w.Uint(format)
	w.Array(len(all))
	for _, p := range all {
		w.Array(8)
		signature.WriteRun(w, p.Run)
		w.Int(p.At.UnixMilli())
		w.Bool(p.Follows)
		w.Uint(p.OnDisk.Epoch)
		w.Uint(p.OnDisk.Round)
		w.Int(p.OnDisk.At.UnixMilli())
		w.Bool(p.Applying)
		w.Array(len(p.Staged))
		for _, c := range p.Staged {
			w.Array(3)
			w.Uint(c.Batch)
			w.String(string(c.Path))
			w.Bytes(c.Hash.Sum[:])
		}
	}
	return binary.BigEndian.AppendUint32(w.Frame(), crc32.Checksum(w.Frame(), castagnoli))
}

// decodeFile is the inverse of encodeFile.
func decodeFile(b []byte) ([]replica.PointRecord, error) {
	end := len(b) - crc32.Size
	if end < 0 || crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return nil, errors.New("wrong checksum")
	}
	return decode(b[:end])
}

func decode(b []byte) (all []replica.PointRecord, err error) {
	r := wire.NewReader(b)
	r.Tuple(2)
	r.Uint(format)
	for n := r.Array(len(b)); n > 0 && r.Err() == nil; n-- {
		r.Tuple(8)
		p := replica.PointRecord{Run: signature.ReadRun(r), At: time.UnixMilli(r.Int()), Follows: r.Bool()}
		p.OnDisk.Epoch, p.OnDisk.Round, p.OnDisk.At = r.Uint(math.MaxUint64), r.Uint(signature.MaxSeq), time.UnixMilli(r.Int())
		p.Applying = r.Bool()
		for m := r.Array(len(b)); m > 0 && r.Err() == nil; m-- {
			r.Tuple(3)
			c := replica.PointContent{Hash: signature.Hash{Algorithm: signature.SHA256}}
			c.Batch, c.Path = r.Uint(math.MaxUint64), signature.ReadPath(r)
			r.Fixed(c.Hash.Sum[:])
			p.Staged = append(p.Staged, c)
		}
		all = append(all, p)
	}
	if r.Err() != nil {
		return nil, r.Err()
	}
	return all, nil
}
