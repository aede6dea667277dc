package message

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// TypeAbout is the type of a frame with an About, from node to node.
const TypeAbout byte = 0x14

// Bounds of an About.
const (
	maxKeys       = 16
	maxKeyName    = 64
	maxSettings   = 64
	maxAboutTrees = 1024
	maxPartners   = 1024
	maxSetting    = 1 << 10 // bytes of a value
	shortSetting  = 64      // the same, if the frame would be too large otherwise
	aboutBytes    = 512 << 10
)

// About describes a node, for status and for comparing configurations. It is sent at the
// beginning of a session and whenever it changes.
type About struct {
	Release  string
	Keys     []string                     // names of the cluster keys it accepts, the one it uses first
	Settings map[string]string            // that must be the same on all nodes
	Trees    map[string]map[string]string // such settings of each tree, by tree name
	Partners []signature.NodeID           // with which it can replicate now; only a node with units says so
}

// Encode writes an About. A value that is too long ends in a digest of all of it, so that
// it still equals no other.
func (a About) Encode() []byte {
	b := a.encode(maxSetting)
	if len(b) > aboutBytes {
		b = a.encode(shortSetting)
	}
	return b
}

func (a About) encode(most int) []byte {
	w := wire.NewWriter()
	w.Array(5)
	w.String(a.Release[:min(len(a.Release), maxRelease)])
	keys := a.Keys[:min(len(a.Keys), maxKeys)]
	w.Array(len(keys))
	for _, k := range keys {
		w.String(k)
	}
	writeSettings(w, a.Settings, most)
	names := slices.Sorted(maps.Keys(a.Trees))
	names = names[:min(len(names), maxAboutTrees)]
	w.Array(len(names))
	for _, name := range names {
		w.Array(2)
		writeTree(w, name)
		writeSettings(w, a.Trees[name], most)
	}
	partners := a.Partners[:min(len(a.Partners), maxPartners)]
	w.Array(len(partners))
	for _, id := range partners {
		w.Bytes(id[:])
	}
	return w.Frame()
}

func writeSettings(w *wire.Writer, all map[string]string, most int) {
	w.Array(len(all))
	for _, key := range slices.Sorted(maps.Keys(all)) {
		w.Array(2)
		w.String(key)
		w.String(shorten(all[key], most))
	}
}

func shorten(value string, most int) string {
	if len(value) <= most {
		return value
	}
	sum := sha256.Sum256([]byte(value))
	end := "... (" + hex.EncodeToString(sum[:8]) + ")"
	return value[:most-len(end)] + end
}

// DecodeAbout reads an About. It skips fields that a later release has added.
func DecodeAbout(b []byte) (About, error) {
	r := wire.NewReader(b)
	n := r.Array(5 + maxMore)
	if r.Err() == nil && n < 4 {
		r.Fail("about of %d", n)
	}
	a := About{Release: r.String(maxRelease), Trees: map[string]map[string]string{}}
	for range r.Array(maxKeys) {
		a.Keys = append(a.Keys, r.String(maxKeyName))
	}
	a.Settings = readSettings(r)
	for range r.Array(maxAboutTrees) {
		r.Tuple(2)
		name := readTree(r)
		a.Trees[name] = readSettings(r)
		if r.Err() != nil {
			return About{}, r.Err()
		}
	}
	if n > 4 {
		for range r.Array(maxPartners) {
			var id signature.NodeID
			r.Fixed(id[:])
			a.Partners = append(a.Partners, id)
		}
	}
	for range n - 5 {
		r.Skip()
	}
	return a, r.Err()
}

func readSettings(r *wire.Reader) map[string]string {
	all := map[string]string{}
	for range r.Array(maxSettings) {
		r.Tuple(2)
		key := r.String(maxKeyName)
		all[key] = r.String(maxSetting)
	}
	return all
}
