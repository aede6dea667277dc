// Package message is what two nodes say to each other on a session, as values and
// as bytes. PROTOCOL.md describes the same, byte for byte.
//
// Decoding bounds every length and refuses what no correct node sends; it never
// allocates more than a small multiple of the frame.
package message

import (
	"fmt"
	"iter"
	"math"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/wire"
)

// Types of frames on a session.
const (
	TypeHead      byte = 1
	TypeChangeset byte = 2
	TypeAck       byte = 3
	TypeWant      byte = 4
	TypeDone      byte = 5
	TypeClose     byte = 6
	TypeSums      byte = 7
	TypeDiffer    byte = 8
)

// Bounds of what one message holds.
const (
	MaxTreeName  = 64
	MaxItems     = 4096      // of a want
	MaxPagePaths = 1 << 14   // of one page
	MaxUnits     = 1 << 12   // of one page
	PageBytes    = 192 << 10 // after which a page is closed
	MaxLane      = PatchLane
	MaxInline    = 4 << 20 // bytes of a content that travels without rsync
	MaxPatchFile = 1 << 30
	MaxArgs      = 64 // words of an argument vector
	maxBraked    = 1 << 40
)

// Head carries a node's known and applied vectors of a tree. A head with Begin opens the
// tree on a session: the receiver abandons whatever was under way for it, answers with its
// own head and may send changesets from then on.
type Head struct {
	Tree           string
	Known, Applied signature.VersionVector
	Digest         signature.Sum // of the sender's index
	ReceiveOnly    bool
	Begin          bool
	Braked         uint64 // deletions behind the sender's brake
	// Incarnation is the sender's present one; 0: it is not told. Not for a node of the first release.
	Incarnation uint64
}

// ChangesetPage is one page of a changeset. Pages come in order, from 0.
type ChangesetPage struct {
	Tree string
	ID   uint64
	Page uint64
	Last bool
	// The page has a part of Paths, Units and Runs. Only the last page has the other fields.
	signature.Changeset
}

// Ack says that a changeset is merged and durable.
type Ack struct {
	Tree      string
	Changeset uint64
	// Budget is how many bytes may be offered with the next changeset. Not for a node of the first release.
	Budget int64
}

// Want asks for contents, to be pushed into the batch's staging.
type Want struct {
	Tree  string
	Batch uint64
	Lane  uint8 // how rsync is to be run, see Push
	Items []Item
	// Inline is the size up to which a content may come without rsync; 0: none may. Not for a
	// node of the first release.
	Inline int64
	// PatchFile is how many bytes a patch file may have; 0: there may be none, and no blank patch. It needs Inline.
	PatchFile int64
}

// The lanes of a push that no want names.
const (
	InlineLane = 4 // without rsync
	PatchLane  = 6 // rsync carries a patch file: the data of patches that are too large to come inline
)

// Inlines tells whether item i may come whole without rsync.
func (m Want) Inlines(i int) bool { return m.Inline > 0 && m.Items[i].Size <= m.Inline }

// PatchLimit is how many bytes a patch for item i may have; 0: there may be none. A large file gets
// more, because rsync would read all of it three times.
func (m Want) PatchLimit(i int) int64 {
	switch it := m.Items[i]; {
	case !it.TakesPatch():
		return 0
	case it.Size >= 64<<20:
		return 4 * m.Inline
	}
	return m.Inline
}

// Item is one wanted content.
type Item struct {
	Path signature.Path
	Dot  signature.Dot
	Hash signature.Hash
	Size int64
	// Basis is what the receiver has at the path, if it takes a patch for that. It needs Want.Inline.
	Basis blocks.ID
	// Former is what the receiver takes for the same file under a former name. A patch may be made for that instead.
	// It needs Want.Inline too.
	Former blocks.ID
}

// TakesPatch tells whether the item names a content that a patch may be made for.
func (it Item) TakesPatch() bool { return it.Basis.Size > 0 || it.Former.Size > 0 }

// Answer is what became of an item, at its sender.
type Answer uint8

const (
	Sealed  Answer = iota // sent, and its source has not changed since it was inspected
	NotHere               // this node does not have it, or it changed meanwhile
	Failed                // rsync or the connection failed
)

// Done answers a want, item by item, after its push.
type Done struct {
	Tree    string
	Batch   uint64
	Answers []Answer
}

func writeTree(w *wire.Writer, tree string) { w.String(tree) }

func readTree(r *wire.Reader) string {
	s := r.String(MaxTreeName)
	if r.Err() == nil && !TreeName(s) {
		r.Fail("tree name %q", s)
	}
	return s
}

// TreeName tells whether s can name a tree: letters, digits, dot, dash and
// underscore, not beginning with a dot or dash, at most 64 bytes.
func TreeName(s string) bool {
	if s == "" || len(s) > MaxTreeName || s[0] == '.' || s[0] == '-' {
		return false
	}
	for _, c := range []byte(s) {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' || c == '-' || c == '_') {
			return false
		}
	}
	return true
}

// Encode writes a head.
func (h Head) Encode() []byte {
	w := wire.NewWriter()
	w.Array(7 + int(min(h.Incarnation, 1)))
	writeTree(w, h.Tree)
	signature.WriteVersionVector(w, h.Known)
	signature.WriteVersionVector(w, h.Applied)
	w.Bytes(h.Digest.Append(nil))
	w.Bool(h.ReceiveOnly)
	w.Bool(h.Begin)
	w.Uint(h.Braked)
	if h.Incarnation != 0 {
		w.Uint(h.Incarnation)
	}
	return w.Frame()
}

// DecodeHead reads a head.
func DecodeHead(b []byte) (Head, error) {
	r := wire.NewReader(b)
	var h Head
	fields := r.Array(8)
	if fields < 7 {
		r.Fail("head has too few fields")
	}
	h.Tree = readTree(r)
	h.Known = signature.ReadVersionVector(r)
	h.Applied = signature.ReadVersionVector(r)
	h.Digest = readSum(r)
	h.ReceiveOnly = r.Bool()
	h.Begin = r.Bool()
	h.Braked = r.Uint(maxBraked)
	if fields == 8 {
		if h.Incarnation = r.Uint(math.MaxUint64); h.Incarnation == 0 {
			r.Fail("head with an incarnation of 0")
		}
	}
	if r.Err() == nil && !h.Known.CoversAll(h.Applied) {
		r.Fail("head has applied what it does not know")
	}
	return h, r.Err()
}

// Close says that the sender no longer has a tree. For that tree it acts like the end of the session.
type Close struct{ Tree string }

// Encode writes a close.
func (c Close) Encode() []byte {
	w := wire.NewWriter()
	w.Array(1)
	writeTree(w, c.Tree)
	return w.Frame()
}

// DecodeClose reads a close.
func DecodeClose(b []byte) (Close, error) {
	r := wire.NewReader(b)
	r.Tuple(1)
	c := Close{Tree: readTree(r)}
	return c, r.Err()
}

// lastBytes bounds a last page. If its three version vectors have the maximum size, a frame
// has room for little more than an ordinary page.
const lastBytes = 1 << 20

// Pages splits a changeset into pages that fit into frames, and sends them in order. If the
// version vectors do not fit after the last path, they get a page of their own.
func Pages(tree string, id uint64, c signature.Changeset, send func([]byte) error) error {
	paths, units, runs := c.Len(), c.Units, c.Runs
	nextPath, stop := iter.Pull(c.All)
	defer stop()
	end, none := wire.NewWriter(), wire.NewWriter()
	writeEnd(end, c)
	writeEnd(none, signature.Changeset{})
	for page := uint64(0); ; page++ {
		body := wire.NewWriter()
		n := 0
		for n < paths && n < MaxPagePaths && body.Len() < PageBytes {
			pv, _ := nextPath()
			signature.WritePathVersions(body, pv)
			n++
		}
		paths -= n
		some := wire.NewWriter()
		m := 0
		for paths == 0 && m < len(units) && m < MaxUnits && body.Len()+some.Len() < PageBytes {
			signature.WriteUnitState(some, units[m])
			m++
		}
		units = units[m:]
		more := wire.NewWriter()
		k := 0
		for k < len(runs) && k < MaxUnits && body.Len()+some.Len()+more.Len() < PageBytes {
			signature.WriteRun(more, runs[k])
			k++
		}
		runs = runs[k:]
		last, tail := false, none
		if paths+len(units)+len(runs) == 0 && (n+m+k == 0 || pageHead+body.Len()+some.Len()+more.Len()+end.Len() <= lastBytes) {
			last, tail = true, end
		}
		w := wire.NewWriter()
		w.Array(pageFields + min(k, 1))
		writeTree(w, tree)
		w.Uint(id)
		w.Uint(page)
		w.Bool(last)
		w.Array(n)
		w.Raw(body.Frame())
		w.Raw(tail.Frame())
		w.Array(m)
		w.Raw(some.Frame())
		if k > 0 {
			w.Array(k)
			w.Raw(more.Frame())
		}
		if err := send(w.Frame()); err != nil {
			return fmt.Errorf("send page %d: %w", page, err)
		}
		if last {
			return nil
		}
	}
}

// pageFields is how many fields a page has. Runs, if there are any, are one more.
const pageFields = 10

// pageHead is the most bytes that a page has before its paths.
const pageHead = 128

// writeEnd writes the fields that follow the paths of a page. They are empty except on the last page.
func writeEnd(w *wire.Writer, c signature.Changeset) {
	signature.WriteVersionVector(w, c.Known)
	writeLeaves(w, c.Whole)
	signature.WriteVersionVector(w, c.Pruned)
	signature.WriteVersionVector(w, c.Since)
}

// DecodeChangesetPage reads a page.
func DecodeChangesetPage(b []byte) (ChangesetPage, error) {
	r := wire.NewReader(b)
	var p ChangesetPage
	fields := r.Array(pageFields + 1)
	if r.Err() == nil && fields < pageFields {
		r.Fail("a page of %d fields", fields)
	}
	p.Tree = readTree(r)
	p.ID = r.Uint(math.MaxUint64)
	p.Page = r.Uint(math.MaxUint32)
	p.Last = r.Bool()
	n := r.Array(MaxPagePaths)
	p.Paths = make([]signature.PathVersions, 0, min(n, 1024))
	for range n {
		l := signature.ReadPathVersions(r)
		if r.Err() == nil && len(l.Versions) == 0 {
			// It would make a path vanish without a version that says so.
			r.Fail("%s is listed with no version", l.Path.Quote())
		}
		if r.Err() != nil {
			return ChangesetPage{}, r.Err()
		}
		p.Paths = append(p.Paths, l)
	}
	p.Known = signature.ReadVersionVector(r)
	p.Whole = readLeaves(r)
	p.Pruned = signature.ReadVersionVector(r)
	p.Since = signature.ReadVersionVector(r)
	for range r.Array(MaxUnits) {
		u := signature.ReadUnitState(r)
		if r.Err() != nil {
			return ChangesetPage{}, r.Err()
		}
		p.Units = append(p.Units, u)
	}
	if fields > pageFields {
		for range r.Array(MaxUnits) {
			if p.Runs = append(p.Runs, signature.ReadRun(r)); r.Err() != nil {
				return ChangesetPage{}, r.Err()
			}
		}
	}
	if r.Err() == nil && !p.Last && (len(p.Known)+len(p.Pruned)+len(p.Since) > 0 || p.Whole != nil || n+len(p.Units)+len(p.Runs) == 0) {
		r.Fail("%d paths and a version vector of %d actors before the last page", n, len(p.Known))
	}
	if r.Err() == nil && !p.Known.CoversAll(p.Pruned) {
		r.Fail("changeset has pruned what it does not know")
	}
	if r.Err() == nil && !p.Known.CoversAll(p.Since) {
		r.Fail("changeset is based on what it does not know")
	}
	return p, r.Err()
}

// Encode writes an ack.
func (a Ack) Encode() []byte {
	w := wire.NewWriter()
	w.Array(2 + int(min(a.Budget, 1)))
	writeTree(w, a.Tree)
	w.Uint(a.Changeset)
	if a.Budget > 0 {
		w.Uint(uint64(a.Budget))
	}
	return w.Frame()
}

// DecodeAck reads an ack.
func DecodeAck(b []byte) (Ack, error) {
	r := wire.NewReader(b)
	var a Ack
	fields := r.Array(3)
	a.Tree = readTree(r)
	a.Changeset = r.Uint(math.MaxUint64)
	if fields == 3 {
		if a.Budget = int64(r.Uint(MaxOfferBytes)); a.Budget == 0 {
			r.Fail("ack with a budget of 0")
		}
	}
	return a, r.Err()
}

// Encode writes a want.
func (m Want) Encode() []byte {
	w := wire.NewWriter()
	w.Array(4 + int(min(m.Inline, 1)+min(m.PatchFile, 1)))
	writeTree(w, m.Tree)
	w.Uint(m.Batch)
	w.Uint(uint64(m.Lane))
	w.Array(len(m.Items))
	for _, it := range m.Items {
		var bases []blocks.ID
		if it.TakesPatch() {
			bases = []blocks.ID{it.Basis, it.Former}[:1+min(it.Former.Size, 1)]
		}
		w.Array(4 + 2*len(bases))
		w.String(string(it.Path))
		signature.WriteDot(w, it.Dot)
		w.Bytes(it.Hash.Sum[:])
		w.Int(it.Size)
		for _, id := range bases {
			w.Uint(id.Prefix)
			w.Int(id.Size)
		}
	}
	if m.Inline > 0 {
		w.Uint(uint64(m.Inline))
	}
	if m.PatchFile > 0 {
		w.Uint(uint64(m.PatchFile))
	}
	return w.Frame()
}

// DecodeWant reads a want. It refuses duplicate paths.
func DecodeWant(b []byte) (Want, error) {
	r := wire.NewReader(b)
	var m Want
	fields := r.Array(6)
	if r.Err() == nil && fields < 4 {
		r.Fail("a want of %d fields", fields)
	}
	m.Tree = readTree(r)
	m.Batch = r.Uint(math.MaxUint64)
	m.Lane = uint8(r.Uint(MaxLane))
	n := r.Array(MaxItems)
	seen := make(map[signature.Path]bool, n)
	m.Items = make([]Item, 0, n)
	for range n {
		it := readItem(r)
		if r.Err() == nil && (it.Size < 0 || seen[it.Path] || it.TakesPatch() && fields < 5) {
			r.Fail("item %s", it.Path.Quote())
		}
		if r.Err() != nil {
			return Want{}, r.Err()
		}
		seen[it.Path] = true
		m.Items = append(m.Items, it)
	}
	if n == 0 {
		r.Fail("want of nothing")
	}
	if fields >= 5 {
		if m.Inline = int64(r.Uint(MaxInline)); m.Inline == 0 {
			r.Fail("want with an inline size of 0")
		}
	}
	if fields == 6 {
		if m.PatchFile = int64(r.Uint(MaxPatchFile)); m.PatchFile == 0 {
			r.Fail("want with a patch file of 0 bytes")
		}
	}
	return m, r.Err()
}

func readItem(r *wire.Reader) Item {
	fields := r.Array(8)
	if r.Err() == nil && fields != 4 && fields != 6 && fields != 8 {
		r.Fail("an item of %d fields", fields)
	}
	it := Item{Path: signature.ReadPath(r), Dot: signature.ReadDot(r), Hash: signature.Hash{Algorithm: signature.SHA256}}
	r.Fixed(it.Hash.Sum[:])
	it.Size = r.Int()
	readID := func(optional bool) blocks.ID {
		id := blocks.ID{Prefix: r.Uint(math.MaxUint64), Size: r.Int()}
		if r.Err() == nil && id.Size <= 0 && !(optional && id == blocks.ID{}) {
			r.Fail("item %s with a basis of %d bytes", it.Path.Quote(), id.Size)
		}
		return id
	}
	if fields >= 6 {
		it.Basis = readID(fields == 8)
	}
	if fields == 8 {
		it.Former = readID(false)
	}
	return it
}

// Encode writes the answers to a want.
func (d Done) Encode() []byte {
	w := wire.NewWriter()
	w.Array(3)
	writeTree(w, d.Tree)
	w.Uint(d.Batch)
	w.Array(len(d.Answers))
	for _, a := range d.Answers {
		w.Uint(uint64(a))
	}
	return w.Frame()
}

// DecodeDone reads the answers to a want.
func DecodeDone(b []byte) (Done, error) {
	r := wire.NewReader(b)
	var d Done
	r.Tuple(3)
	d.Tree = readTree(r)
	d.Batch = r.Uint(math.MaxUint64)
	for range r.Array(MaxItems) {
		d.Answers = append(d.Answers, Answer(r.Uint(uint64(Failed))))
	}
	return d, r.Err()
}

// Push is the header of a data stream: a batch that its receiver has asked for.
type Push struct {
	Tree  string
	Batch uint64
	Lane  uint8
	Argv  []string // what the sender's rsync composed for its remote end
}

// Encode writes a push.
func (m Push) Encode() []byte {
	w := wire.NewWriter()
	w.Array(4)
	writeTree(w, m.Tree)
	w.Uint(m.Batch)
	w.Uint(uint64(m.Lane))
	w.Array(len(m.Argv))
	for _, a := range m.Argv {
		w.String(a)
	}
	return w.Frame()
}

// DecodePush reads a push.
func DecodePush(b []byte) (Push, error) {
	r := wire.NewReader(b)
	var m Push
	r.Tuple(4)
	m.Tree = readTree(r)
	m.Batch = r.Uint(math.MaxUint64)
	m.Lane = uint8(r.Uint(MaxLane))
	for range r.Array(MaxArgs) {
		m.Argv = append(m.Argv, r.String(4096))
	}
	return m, r.Err()
}

// TreeOf reads the name of the tree that a frame is about: the first element of
// every message.
func TreeOf(b []byte) (string, error) {
	r := wire.NewReader(b)
	r.Array(16)
	s := readTree(r)
	return s, r.Err()
}
