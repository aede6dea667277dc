package index

import (
	"fmt"
	"math"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// Meta is what a node keeps of a tree beside the records. Commit writes only those
// fields that have changed.
type Meta struct {
	TreeID    string
	Root      []byte // tells the tree's root folder from another one
	Actor     signature.Actor
	Reserved  uint64 // seqs up to here may have been used
	Known     signature.VersionVector
	Pruned    signature.VersionVector                      // covers the pruned tombstones
	Join      []signature.NodeID                           // nodes to learn from before any change is recorded
	Peers     map[signature.NodeID]signature.VersionVector // the applied vector of each peer
	Extra     []byte                                       // opaque bytes of the caller, at most MaxExtra: the rename that is open
	Brake     Brake
	Ran       time.Duration          // for how long the tree has run
	Units     []signature.UnitRecord // by name
	Watermark Watermark
	Mismatch  signature.Mismatch
	Unscanned bool // paths may exist on the disk that have no record
}

// A Watermark is a generation of this index that is known to be noted in the tree itself,
// so that a rollback of either can be detected.
type Watermark struct {
	Generation uint64
	When       int64 // the latest time at which a watermark was written, in nanoseconds since 1970
}

// Brake is the state of the brake on deletions from other nodes.
type Brake struct {
	Since    int64                   // nanoseconds since 1970; 0: nothing is braked
	Released signature.VersionVector // deletions that an operator has released
}

// MaxExtra bounds what an owner may keep in Meta.Extra.
const MaxExtra = 16 << 20

// maxJoin bounds Meta.Join: as many nodes as a cluster can have.
const maxJoin = 4096

// maxName bounds the small fields.
const maxName = 4096

// clone returns a copy that shares nothing with m.
func (m Meta) clone() Meta {
	m.Root = append([]byte(nil), m.Root...)
	m.Extra = append([]byte(nil), m.Extra...)
	m.Join = append([]signature.NodeID(nil), m.Join...)
	m.Known, m.Pruned = m.Known.Clone(), m.Pruned.Clone()
	m.Brake.Released = m.Brake.Released.Clone()
	peers := make(map[signature.NodeID]signature.VersionVector, len(m.Peers))
	for id, k := range m.Peers {
		peers[id] = k.Clone()
	}
	m.Peers = peers
	units := m.Units
	m.Units = nil
	for _, u := range units {
		u.UnitState = u.UnitState.Clone()
		m.Units = append(m.Units, u)
	}
	return m
}

// cloneWith is clone for a Meta whose units are already copied.
func (m Meta) cloneWith(units encodedUnits) Meta {
	m.Units = nil
	m = m.clone()
	m.Units = units.records
	return m
}

// check refuses what could not be read back, apart from the units.
func (m Meta) check() error {
	ks := []signature.VersionVector{m.Known, m.Pruned, m.Brake.Released}
	for _, k := range m.Peers {
		ks = append(ks, k)
	}
	for _, k := range ks {
		if len(k) > signature.MaxActors {
			return fmt.Errorf("version vector of %d actors, at most %d", len(k), signature.MaxActors)
		}
		for a, seq := range k {
			if seq > signature.MaxSeq {
				return fmt.Errorf("version vector of %v up to %d, at most %d", a, seq, uint64(signature.MaxSeq))
			}
		}
	}
	switch {
	case len(m.Join) > maxJoin:
		return fmt.Errorf("%d nodes to learn from, at most %d", len(m.Join), maxJoin)
	case len(m.TreeID) > maxName || len(m.Root) > maxName:
		return fmt.Errorf("tree ID and root of %d and %d bytes, at most %d", len(m.TreeID), len(m.Root), maxName)
	case len(m.Extra) > MaxExtra:
		return fmt.Errorf("extra of %d bytes, at most %d", len(m.Extra), MaxExtra)
	}
	return nil
}

// The keys of the fields, which are part of the file format. A peer's key ends in its node ID.
const (
	fieldFormat    = "format"
	fieldTree      = "tree"
	fieldRoot      = "root"
	fieldActor     = "actor"
	fieldReserved  = "reserved"
	fieldKnown     = "knowledge"
	fieldPruned    = "floor"
	fieldJoin      = "join"
	fieldExtra     = "extra"
	fieldBrake     = "brake"
	fieldRan       = "ran"
	fieldUnits     = "units"
	fieldWatermark = "watermark"
	fieldMismatch  = "adrift"
	fieldUnscanned = "unseen"
	fieldProof     = "proof"
	fieldClean     = "clean"
	fieldCount     = "commits"
	fieldSum       = "sum"
	fieldPeer      = "peer:"
)

func frame(write func(*wire.Writer)) []byte { return wire.Encode(crcLen, write) }

// fields encodes m, each field by itself.
func (m Meta) fields(units encodedUnits) map[string][]byte {
	f := map[string][]byte{
		fieldTree:     frame(func(w *wire.Writer) { w.String(m.TreeID) }),
		fieldRoot:     frame(func(w *wire.Writer) { w.Bytes(m.Root) }),
		fieldActor:    frame(func(w *wire.Writer) { writeActor(w, m.Actor) }),
		fieldReserved: frame(func(w *wire.Writer) { w.Uint(m.Reserved) }),
		fieldKnown:    frame(func(w *wire.Writer) { signature.WriteVersionVector(w, m.Known) }),
		fieldPruned:   frame(func(w *wire.Writer) { signature.WriteVersionVector(w, m.Pruned) }),
		fieldJoin: frame(func(w *wire.Writer) {
			w.Array(len(m.Join))
			for _, id := range m.Join {
				w.Bytes(id[:])
			}
		}),
		fieldExtra: frame(func(w *wire.Writer) { w.Bytes(m.Extra) }),
		fieldRan:   frame(func(w *wire.Writer) { w.Int(int64(m.Ran)) }),
		fieldBrake: frame(func(w *wire.Writer) {
			w.Array(2)
			w.Int(m.Brake.Since)
			signature.WriteVersionVector(w, m.Brake.Released)
		}),
	}
	f[fieldWatermark] = frame(func(w *wire.Writer) {
		w.Array(2)
		w.Uint(m.Watermark.Generation)
		w.Int(m.Watermark.When)
	})
	f[fieldMismatch] = frame(func(w *wire.Writer) {
		w.Array(2)
		w.Bool(m.Mismatch.Is)
		w.Int(m.Mismatch.Old)
	})
	f[fieldUnscanned] = frame(func(w *wire.Writer) { w.Bool(m.Unscanned) })
	f[fieldUnits] = frame(units.write)
	for id, k := range m.Peers {
		f[fieldPeer+string(id[:])] = frame(func(w *wire.Writer) { signature.WriteVersionVector(w, k) })
	}
	return f
}

// read decodes one field. It skips the fields that belong to the Store.
func (m *Meta) read(name string, b []byte) error {
	r := wire.NewReader(b)
	switch {
	case name == fieldTree:
		m.TreeID = r.String(maxName)
	case name == fieldRoot:
		m.Root = r.Bytes(maxName)
	case name == fieldActor:
		m.Actor = readActor(r)
	case name == fieldReserved:
		m.Reserved = r.Uint(math.MaxUint64)
	case name == fieldKnown:
		m.Known = signature.ReadVersionVector(r)
	case name == fieldPruned:
		m.Pruned = signature.ReadVersionVector(r)
	case name == fieldJoin:
		for range r.Array(maxJoin) {
			var id signature.NodeID
			r.Fixed(id[:])
			m.Join = append(m.Join, id)
		}
	case name == fieldExtra:
		m.Extra = r.Bytes(MaxExtra)
	case name == fieldRan:
		m.Ran = time.Duration(r.Int())
	case name == fieldBrake:
		r.Tuple(2)
		m.Brake.Since = r.Int()
		m.Brake.Released = signature.ReadVersionVector(r)
	case name == fieldUnits:
		for range r.Array(maxUnits) {
			u := readUnit(r)
			if r.Err() != nil {
				break
			}
			m.Units = append(m.Units, u)
		}
	case name == fieldWatermark:
		r.Tuple(2)
		m.Watermark = Watermark{r.Uint(math.MaxUint64), r.Int()}
	case name == fieldMismatch:
		r.Tuple(2)
		m.Mismatch = signature.Mismatch{Is: r.Bool(), Old: r.Int()}
	case name == fieldUnscanned:
		m.Unscanned = r.Bool()
	case isPeer(name):
		m.Peers[signature.NodeID([]byte(name[len(fieldPeer):]))] = signature.ReadVersionVector(r)
	default:
		return nil
	}
	return r.Err()
}

func isPeer(name string) bool {
	return len(name) == len(fieldPeer)+len(signature.NodeID{}) && name[:len(fieldPeer)] == fieldPeer
}

func writeActor(w *wire.Writer, a signature.Actor) {
	w.Array(2)
	w.Bytes(a.Node[:])
	w.Uint(a.Incarnation)
}

func readActor(r *wire.Reader) (a signature.Actor) {
	r.Tuple(2)
	r.Fixed(a.Node[:])
	a.Incarnation = r.Uint(math.MaxUint64)
	return a
}
