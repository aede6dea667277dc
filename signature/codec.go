package signature

import (
	"hash/crc32"
	"math"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature/wire"
)

// Bounds of what a peer may send, beyond those of Path.
const (
	MaxXattrs   = 128 << 10 // bytes of one path's attributes, encoded
	MaxVersions = 256       // siblings of one path
	MaxActors   = 4096      // in one version vector
	MaxSeq      = 1 << 48   // a seq beyond it is absurd: no node lives that long
)

// The codecs of the types that are sent or stored. All are tuples; PROTOCOL.md gives the layout.

func writeActor(w *wire.Writer, a Actor) {
	w.Array(2)
	w.Bytes(a.Node[:])
	w.Uint(a.Incarnation)
}

func readActor(r *wire.Reader) (a Actor) {
	r.Tuple(2)
	r.Fixed(a.Node[:])
	a.Incarnation = r.Uint(math.MaxUint64)
	return a
}

// WriteDot writes a dot; the zero dot is an empty tuple.
func WriteDot(w *wire.Writer, d Dot) {
	if d.IsZero() {
		w.Array(0)
		return
	}
	w.Array(3)
	w.Bytes(d.Actor.Node[:])
	w.Uint(d.Actor.Incarnation)
	w.Uint(d.Seq)
}

// ReadDot reads a dot.
func ReadDot(r *wire.Reader) (d Dot) {
	switch n := r.Array(3); n {
	case 0:
	case 3:
		r.Fixed(d.Actor.Node[:])
		d.Actor.Incarnation = r.Uint(math.MaxUint64)
		if d.Seq = r.Uint(MaxSeq); d.Seq == 0 {
			r.Fail("dot with seq 0")
		}
	default:
		r.Fail("dot of %d", n)
	}
	return d
}

func writeMetadata(w *wire.Writer, f Metadata) {
	w.Uint(uint64(f.Mode))
	w.Uint(uint64(f.UID))
	w.Uint(uint64(f.GID))
	w.Int(f.MTime)
	w.String(string(f.Xattrs))
}

// Signatures and versions are read in place, since they are too large to copy from function to function.

func (f *Metadata) read(r *wire.Reader) {
	f.Mode = uint32(r.Uint(0o7777))
	f.UID = uint32(r.Uint(math.MaxUint32))
	f.GID = uint32(r.Uint(math.MaxUint32))
	f.MTime = r.Int()
	f.Xattrs = Xattrs(r.String(MaxXattrs))
}

// WriteSignature writes s.
func WriteSignature(w *wire.Writer, s Signature) {
	w.Array(14)
	w.Uint(uint64(s.Type))
	writeMetadata(w, s.Metadata)
	w.Int(s.Size)
	w.Uint(uint64(s.Hash.Algorithm))
	if s.Hash.Algorithm == NoHash {
		w.Bytes(nil)
	} else {
		w.Bytes(s.Hash.Sum[:])
	}
	w.String(s.Target)
	w.Uint(s.Rdev)
	WriteDot(w, s.Group)
	if s.FormerFolder.Set {
		w.Array(5)
		writeMetadata(w, s.FormerFolder.Metadata)
	} else {
		w.Array(0)
	}
	w.Uint(0) // reserved; must be 0
}

// ReadSignature reads a signature and refuses one that no path on a disk could have.
func ReadSignature(r *wire.Reader) (s Signature) {
	s.read(r)
	return s
}

// read fills a zero signature.
func (s *Signature) read(r *wire.Reader) {
	r.Tuple(14)
	s.Type = Type(r.Uint(uint64(BlockDevice)))
	s.Metadata.read(r)
	if s.Size = r.Int(); s.Size < 0 {
		r.Fail("size %d", s.Size)
	}
	s.Hash.Algorithm = Algorithm(r.Uint(uint64(SHA256)))
	if s.Hash.Algorithm == NoHash {
		if len(r.Bytes(0)) != 0 {
			r.Fail("a hash without algorithm")
		}
	} else {
		r.Fixed(s.Hash.Sum[:])
	}
	s.Target = r.String(MaxPath)
	s.Rdev = r.Uint(math.MaxUint64)
	s.Group = ReadDot(r)
	switch n := r.Array(5); n {
	case 0:
	case 5:
		s.FormerFolder.Set = true
		s.FormerFolder.read(r)
	default:
		r.Fail("former folder of %d fields", n)
	}
	r.Uint(0)
	s.check(r)
}

// check refuses fields that do not belong to the type. Signatures are compared field by
// field, so one with a stray field would never converge.
func (s *Signature) check(r *wire.Reader) {
	if r.Err() != nil || s.Type == Unknown { // the zero signature; a version refuses it
		return
	}
	switch {
	case s.Type == File && s.Hash.Algorithm == NoHash:
		r.Fail("file without a hash")
	case s.Type == Symlink && (s.Target == "" || s.Mode != 0):
		r.Fail("symlink with target %q and mode %o", s.Target, s.Mode)
	case s.Type == Absent && s.Metadata != Metadata{},
		s.Type != File && (s.Size != 0 || s.Hash.Algorithm != NoHash),
		s.Type != Symlink && s.Target != "",
		s.Type != CharDevice && s.Type != BlockDevice && s.Rdev != 0:
		r.Fail("facts that no %s has", s.Type)
	}
	if s.Target != "" && strings.IndexByte(s.Target, 0) >= 0 {
		r.Fail("NUL in a link target")
	}
	for _, x := range [...]Xattrs{s.Xattrs, s.FormerFolder.Xattrs} {
		if x == "" {
			continue
		}
		if _, err := DecodeXattrs(x); err != nil {
			r.Fail("%v", err)
		}
	}
}

// WriteVersion writes v.
func WriteVersion(w *wire.Writer, v Version) {
	w.Array(4)
	WriteDot(w, v.Dot)
	WriteSignature(w, v.Sig)
	w.Int(v.Stamp)
	if v.Case == (Case{}) {
		w.Bytes(nil)
	} else {
		w.Bytes(v.Case[:])
	}
}

// ReadVersion reads a version: it has a dot, and its type is not Unknown.
func ReadVersion(r *wire.Reader) (v Version) {
	v.readComplete(r)
	return v
}

func (v *Version) readComplete(r *wire.Reader) {
	if v.read(r); r.Err() == nil && (v.Dot.IsZero() || v.Sig.Type == Unknown) {
		r.Fail("version %v of type %s", v.Dot, v.Sig.Type)
	}
}

// read fills a zero version.
func (v *Version) read(r *wire.Reader) {
	r.Tuple(4)
	v.Dot = ReadDot(r)
	v.Sig.read(r)
	v.Stamp = r.Int()
	if b := r.Bytes(len(v.Case)); len(b) != 0 {
		if len(b) != len(v.Case) {
			r.Fail("case of %d bytes", len(b))
		}
		copy(v.Case[:], b)
	}
}

func writeVersions(w *wire.Writer, vs []Version) {
	w.Array(len(vs))
	for _, v := range vs {
		WriteVersion(w, v)
	}
}

// readVersions reads the versions of a path: greatest first, no dot twice.
func readVersions(r *wire.Reader) []Version {
	n := r.Array(MaxVersions)
	if n == 0 {
		return nil
	}
	vs := make([]Version, 0, min(n, 8))
	for i := range n {
		vs = slices.Grow(vs, 1)[:i+1]
		if vs[i].readComplete(r); r.Err() != nil {
			return nil
		}
		if i > 0 && vs[i-1].Compare(vs[i]) <= 0 {
			r.Fail("versions out of order")
			return nil
		}
	}
	return vs
}

// WritePathVersions writes l.
func WritePathVersions(w *wire.Writer, l PathVersions) {
	w.Array(2)
	w.String(string(l.Path))
	writeVersions(w, l.Versions)
}

// ReadPathVersions reads a path and its versions.
func ReadPathVersions(r *wire.Reader) (l PathVersions) {
	r.Tuple(2)
	l.Path = readPath(r)
	l.Versions = readVersions(r)
	return l
}

func readPath(r *wire.Reader) Path {
	b := r.Bytes(MaxPath)
	if r.Err() != nil {
		return ""
	}
	p, err := ParsePath(string(b))
	if err != nil {
		r.Fail("%v", err)
	}
	return p
}

// ReadPath reads a path.
func ReadPath(r *wire.Reader) Path { return readPath(r) }

// WriteVersionVector writes k, actors in order.
func WriteVersionVector(w *wire.Writer, k VersionVector) {
	w.Array(2 * len(k))
	for _, d := range k.dots() {
		writeActor(w, d.Actor)
		w.Uint(d.Seq)
	}
}

// ReadVersionVector reads a version vector: actors in order, none twice.
func ReadVersionVector(r *wire.Reader) VersionVector {
	n := r.Array(2 * MaxActors)
	if n%2 != 0 {
		r.Fail("version vector of %d", n)
	}
	k := make(VersionVector, min(n/2, 512))
	var last Actor
	for i := range n / 2 {
		a := readActor(r)
		seq := r.Uint(MaxSeq)
		if i > 0 && last.Compare(a) >= 0 {
			r.Fail("actors out of order")
		}
		if r.Err() != nil {
			return nil
		}
		k[a], last = seq, a
	}
	return k
}

// The applied version is usually among a record's versions, and is then stored as its position plus
// 1. Likewise OnDisk is omitted if it equals the applied signature. The other two cases:
const (
	appliedNone = 0               // the zero version
	appliedFull = MaxVersions + 1 // written in full
)

// EncodeRecord writes a record for the index; the path is its key and not in it. There is room to append a checksum.
func EncodeRecord(rec Record) []byte {
	return wire.Encode(crc32.Size, func(w *wire.Writer) { writeRecord(w, rec) })
}

func writeRecord(w *wire.Writer, rec Record) {
	w.Array(6)
	writeVersions(w, rec.Versions)
	w.Uint(uint64(rec.Applied.Form))
	applied := uint64(appliedFull)
	if rec.Applied.Version == (Version{}) {
		applied = appliedNone
	} else if i := slices.Index(rec.Versions, rec.Applied.Version); i >= 0 {
		applied = uint64(i) + 1
	}
	w.Uint(applied)
	if applied == appliedFull {
		w.Array(1)
		WriteVersion(w, rec.Applied.Version)
	} else {
		w.Array(0)
	}
	if rec.OnDisk == rec.Applied.Version.Sig.Bare() {
		w.Array(0)
	} else {
		w.Array(1)
		WriteSignature(w, rec.OnDisk)
	}
	m := rec.Stat
	w.Array(8)
	w.Int(m.CTime)
	w.Int(m.MTime)
	w.Uint(m.Ino)
	w.Uint(m.Dev)
	w.Int(m.Size)
	w.Uint(uint64(m.Mode))
	w.Uint(uint64(m.Links))
	w.Int(m.Inspected)
}

// DecodeRecord reads what EncodeRecord wrote.
func DecodeRecord(p Path, b []byte) (rec Record, _ error) {
	own := wire.NewOwnReader(b)
	r := &own
	rec.Path = p
	r.Tuple(6)
	rec.Versions = readVersions(r)
	rec.Applied.Form = Form(r.Uint(uint64(Local)))
	rec.Applied.Version.readApplied(r, rec.Versions)
	if r.Array(1) == 0 {
		rec.OnDisk = rec.Applied.Version.Sig.Bare()
	} else {
		rec.OnDisk.read(r)
	}
	m := &rec.Stat
	r.Tuple(8)
	m.CTime, m.MTime = r.Int(), r.Int()
	m.Ino, m.Dev = r.Uint(math.MaxUint64), r.Uint(math.MaxUint64)
	m.Size = r.Int()
	m.Mode = uint32(r.Uint(math.MaxUint32))
	m.Links = uint32(r.Uint(math.MaxUint32))
	m.Inspected = r.Int()
	if r.End(); r.Err() != nil {
		return Record{}, r.Err()
	}
	return rec, nil
}

func (v *Version) readApplied(r *wire.Reader, versions []Version) {
	applied := r.Uint(appliedFull)
	full := r.Array(1) == 1
	switch {
	case full != (applied == appliedFull):
		r.Fail("applied version %d", applied)
	case full:
		v.read(r)
	case applied == appliedNone:
	case applied > uint64(len(versions)):
		r.Fail("applied version %d of %d", applied, len(versions))
	default:
		*v = versions[applied-1]
	}
}
