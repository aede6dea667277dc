package signature

import (
	"bytes"
	"compress/flate"
	"errors"

	"github.com/clsync/clsync/signature/wire"
)

// A Changeset is the part of a node's index that a peer lacks, read at one instant together
// with the node's version vector. The peer merges it whole or not at all.
type Changeset struct {
	// Paths are the last of its paths, and all of a small changeset: see Add and All.
	Paths  []PathVersions
	packed [][]byte
	Known  VersionVector
	// Whole names the leaves of which it has every path; nil: none.
	Whole  *LeafSet
	Pruned VersionVector
	// Since is the base of the changeset: it has every path with a version beyond it.
	Since VersionVector
	Units []UnitState // those that the receiver may lack, sorted by name
	Runs  []Run       // those that the receiver may lack
}

// packPaths is how many paths are packed together. Packed, they take a fraction of the memory.
const packPaths = 8192

// Add appends a path. Its versions must be valid, as those from an index or a decoder are.
func (c *Changeset) Add(pv PathVersions) {
	if c.Paths = append(c.Paths, pv); len(c.Paths) != packPaths {
		return
	}
	w := wire.NewWriter()
	w.Array(2 * packPaths)
	for _, pv := range c.Paths {
		w.String(string(pv.Path))
		writeVersions(w, pv.Versions)
	}
	var b bytes.Buffer
	z, _ := flate.NewWriter(&b, flate.BestSpeed) // the level is valid
	_, err := z.Write(w.Frame())
	if err = errors.Join(err, z.Close()); err != nil {
		panic("pack a changeset into memory: " + err.Error())
	}
	c.packed, c.Paths = append(c.packed, bytes.Clone(b.Bytes())), nil
}

// Len counts the paths.
func (c Changeset) Len() int { return len(c.packed)*packPaths + len(c.Paths) }

// All yields the paths in the order in which they were added.
func (c Changeset) All(yield func(PathVersions) bool) {
	var plain bytes.Buffer
	for _, b := range c.packed {
		plain.Reset()
		if _, err := plain.ReadFrom(flate.NewReader(bytes.NewReader(b))); err != nil {
			panic("unpack a changeset: " + err.Error())
		}
		r := wire.NewReader(plain.Bytes())
		r.Tuple(2 * packPaths)
		for range packPaths {
			pv := PathVersions{Path(r.String(MaxPath)), readVersions(r)}
			if r.Err() != nil {
				panic("unpack a changeset: " + r.Err().Error())
			}
			if !yield(pv) {
				return
			}
		}
	}
	for _, pv := range c.Paths {
		if !yield(pv) {
			return
		}
	}
}
