package message

import (
	"math"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// Types of frames about units.
const (
	TypeAsk   byte = 0x10
	TypeReply byte = 0x11
)

// A Verb is what a node asks of another about a unit, or, from Digests to Reread, about a
// path and all beneath it. From Sample to Marks they are about a file, and Deletions is about the tree.
type Verb uint8

const (
	Ready   Verb = iota + 1 // could you take the unit over, as things are?
	Applied                 // answer once all that I know of the unit is on your disk
	Start                   // start the unit and answer once it runs; a no carries the changes made so far. See DecodeKnown
	Runs                    // does the unit run on your node?
	Digests                 // what are the sums of your index? See DigestsReply
	States                  // what is the status of these paths? See StatesAsk
	Reread                  // read your disk again. See RereadAsk
	Clock                   // what does your clock show? In the body, 8 bytes: nanoseconds since 1970
	Side                    // what do you say of yourself as a party of its split brain? See SideAsk
	Pin                     // keep for good what you displace by the verdict of the case in the body, 16 bytes
	Knows                   // what do you know, once no term of yours is left in the unit? See DecodeKnown
	// The first release refuses the following ones.
	Cede      // stop the unit and release its lease to me
	Revive    // restore your variant that lost last; with a body, only say whether you could
	HandBack  // hand the unit over to me
	Moves     // when and why did the unit come to your node and leave it? See DecodeMoves
	Sample    // what is the hash of the sample of the file in Unit? The body has the hash of its whole content
	DataSize  // how many bytes of the file in Unit are no holes? In the body of the reply, 8 bytes
	Related   // has the file in Unit much in common with another content? The body names both; the reply has a byte, 0 for no
	Marks     // what are the marks of the file in Unit? The body names its content
	Deletions // what do you know, once you have recorded all deletions that you have noticed? See DecodeKnown
	Flush     // have you recorded the changes that you had noticed in the unit? See FlushAsk
	lastVerb
)

// Bounds of a question and of its answer.
const (
	MaxTimeout = time.Hour
	MaxReply   = 1 << 10 // bytes of text
	MaxAskBody = 8 << 10
	MaxBody    = 768 << 10 // of a reply
	maxUnit    = signature.MaxPath
)

// Ask is a question about a unit.
type Ask struct {
	Tree    string
	ID      uint64 // of the asker's choice; the reply carries it
	Verb    Verb
	Unit    string // its folder, or "." for the whole tree
	Timeout time.Duration
	Known   signature.VersionVector // for Applied: the asker's known vector
	Body    []byte                  // of States and Reread
}

// Reply answers an Ask. Text says for people why not.
type Reply struct {
	Tree string
	ID   uint64
	Yes  bool
	Text string
	Body []byte // of Digests, States, Reread, Clock, Side and Knows, and of a no to Start
}

// HasNoUnit follows the node's name in the text of a no, if its configuration does not know the unit.
const HasNoUnit = " has no unit "

// Encode writes a question.
func (a Ask) Encode() []byte {
	w := wire.NewWriter()
	w.Array(7)
	writeTree(w, a.Tree)
	w.Uint(a.ID)
	w.Uint(uint64(a.Verb))
	w.String(a.Unit)
	w.Uint(uint64(a.Timeout / time.Millisecond))
	signature.WriteVersionVector(w, a.Known)
	w.Bytes(a.Body)
	return w.Frame()
}

// DecodeAsk reads a question.
func DecodeAsk(b []byte) (Ask, error) {
	r := wire.NewReader(b)
	var a Ask
	r.Tuple(7)
	a.Tree = readTree(r)
	a.ID = r.Uint(math.MaxUint64)
	a.Verb = Verb(r.Uint(uint64(lastVerb) - 1))
	a.Unit = r.String(maxUnit)
	a.Timeout = time.Duration(r.Uint(uint64(MaxTimeout/time.Millisecond))) * time.Millisecond
	a.Known = signature.ReadVersionVector(r)
	a.Body = r.Bytes(MaxAskBody)
	if r.Err() == nil && a.Verb == 0 {
		r.Fail("verb 0")
	}
	if r.Err() == nil && a.Unit != "." {
		if _, err := signature.ParsePath(a.Unit); err != nil {
			r.Fail("unit: %v", err)
		}
	}
	return a, r.Err()
}

// Encode writes an answer. A text that is too long is cut.
func (a Reply) Encode() []byte {
	w := wire.NewWriter()
	w.Array(5)
	writeTree(w, a.Tree)
	w.Uint(a.ID)
	w.Bool(a.Yes)
	w.String(a.Text[:min(len(a.Text), MaxReply)])
	w.Bytes(a.Body)
	return w.Frame()
}

// DecodeReply reads an answer.
func DecodeReply(b []byte) (Reply, error) {
	r := wire.NewReader(b)
	var a Reply
	r.Tuple(5)
	a.Tree = readTree(r)
	a.ID = r.Uint(math.MaxUint64)
	a.Yes = r.Bool()
	a.Text = r.String(MaxReply)
	a.Body = r.Bytes(MaxBody)
	return a, r.Err()
}

// EncodeKnown writes the body of the answer to a Knows, and of a no to Start.
func EncodeKnown(k signature.VersionVector) []byte {
	w := wire.NewWriter()
	signature.WriteVersionVector(w, k)
	return w.Frame()
}

// DecodeKnown reverses EncodeKnown.
func DecodeKnown(b []byte) (signature.VersionVector, error) {
	r := wire.NewReader(b)
	k := signature.ReadVersionVector(r)
	return k, r.Err()
}

// FlushAsk is the body of a Flush. The question is repeated with the same ID while the text of the no is Flushing.
type FlushAsk struct {
	ID        uint64
	NeverHeld bool // the voters know no epoch of the unit
}

// Flushing is the text of a no while the flush goes on.
const Flushing = "flushing"

// Encode writes the body.
func (a FlushAsk) Encode() []byte {
	w := wire.NewWriter()
	w.Array(2)
	w.Uint(a.ID)
	w.Bool(a.NeverHeld)
	return w.Frame()
}

// DecodeFlushAsk reverses Encode.
func DecodeFlushAsk(b []byte) (FlushAsk, error) {
	r := wire.NewReader(b)
	r.Tuple(2)
	a := FlushAsk{ID: r.Uint(math.MaxUint64), NeverHeld: r.Bool()}
	return a, r.Err()
}
