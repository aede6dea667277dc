package message

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature/wire"
)

var (
	// Versions are those of the messages about trees that this release speaks, ascending.
	Versions = []uint64{firstVersion}
	// LeaseVersions are those of the messages about leases. They have numbers of their
	// own, so that leases go on between nodes that have nothing else in common.
	LeaseVersions = []uint64{1}
)

// firstVersion is the one version that the first release speaks and accepts.
const firstVersion = 7

const (
	maxVersions = 64
	maxVersion  = 1 << 16
	maxRelease  = 64 // bytes
	maxMore     = 64 // elements that later releases add to a tuple
)

// Hello is the payload of a session's hello: the versions that a node speaks. Both nodes
// use the greatest that is in both lists.
type Hello struct {
	Versions []uint64
	Leases   []uint64
	Release  string
}

// Encode writes a hello.
func (h Hello) Encode() []byte {
	w := wire.NewWriter()
	w.Array(3)
	for _, all := range [][]uint64{h.Versions, h.Leases} {
		w.Array(len(all))
		for _, v := range all {
			w.Uint(v)
		}
	}
	w.String(h.Release[:min(len(h.Release), maxRelease)])
	return w.Frame()
}

// DecodeHello reads a hello. It skips fields that a later release has added.
func DecodeHello(b []byte) (Hello, error) {
	r := wire.NewReader(b)
	n := r.Array(3 + maxMore)
	if r.Err() == nil && n < 3 {
		r.Fail("hello of %d", n)
	}
	h := Hello{Versions: readVersions(r), Leases: readVersions(r), Release: r.String(maxRelease)}
	for range n - 3 {
		r.Skip()
	}
	return h, r.Err()
}

func readVersions(r *wire.Reader) (all []uint64) {
	for range r.Array(maxVersions) {
		all = append(all, r.Uint(maxVersion))
	}
	return all
}

// EncodeFirst writes the hello that the first release takes: one version.
func EncodeFirst() []byte {
	w := wire.NewWriter()
	w.Array(1)
	w.Uint(firstVersion)
	return w.Frame()
}

// DecodeFirst reads a hello of the first release.
func DecodeFirst(b []byte) (Hello, error) {
	r := wire.NewReader(b)
	r.Tuple(1)
	h := Hello{Versions: []uint64{r.Uint(math.MaxUint64)}}
	if h.Versions[0] == firstVersion {
		h.Leases = []uint64{1}
	}
	return h, r.Err()
}

// Common returns the greatest version that is in both lists, or 0.
func Common(a, b []uint64) (v uint64) {
	for _, x := range a {
		if slices.Contains(b, x) {
			v = max(v, x)
		}
	}
	return v
}

// Incompatible returns the error for a node that sent h and has no version in common with this one.
func (h Hello) Incompatible() error {
	return fmt.Errorf("it speaks version %s of the protocol, this node %s: upgrade the older of the two, one release at a time", List(h.Versions), List(Versions))
}

// List writes versions for people.
func List(versions []uint64) string {
	return strings.Join(strings.Fields(strings.Trim(fmt.Sprint(versions), "[]")), ", ")
}
