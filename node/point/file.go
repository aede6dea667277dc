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

// A fileEncoder encodes the records of one core. Each point changes one of them, and all have a whole version vector. So it
// keeps the runs that it has encoded last.
type fileEncoder struct {
	runs map[uint64][]byte // by revision
	size int               // of the last file
}

// encode writes one value, and its CRC-32C.
func (e *fileEncoder) encode(all []replica.PointRecord) []byte {
	last := e.runs
	e.runs = make(map[uint64][]byte, len(all))
	w := wire.NewWriter()
	w.Grow(e.size + e.size/8)
	w.Array(2)
	w.Uint(format)
	w.Array(len(all))
	for _, p := range all {
		w.Array(8)
		run := last[p.Revision]
		if run == nil || p.Revision == 0 {
			run = wire.Encode(0, func(w *wire.Writer) { signature.WriteRun(w, p.Run) })
		}
		e.runs[p.Revision] = run
		w.Raw(run)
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
	e.size = w.Len()
	return binary.BigEndian.AppendUint32(w.Frame(), crc32.Checksum(w.Frame(), castagnoli))
}

// decodeFile is the inverse of fileEncoder.encode.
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
