package message

import "github.com/clsync/clsync/signature/wire"

// TypeOffer is the type of a frame with an Offer.
const TypeOffer byte = 0x15

// Bounds of an Offer. They are small, because it shares the connection with pings and leases.
const (
	MaxOfferBytes    = 64 << 10
	MaxOfferContents = 64
)

// An Offer has small contents that nobody has asked for yet. It precedes the changeset with their
// versions. It names no path: the receiver finds them by their hashes.
type Offer struct {
	Tree     string
	Contents [][]byte
}

// Bytes is the size of all contents.
func (o Offer) Bytes() (n int64) {
	for _, c := range o.Contents {
		n += int64(len(c))
	}
	return n
}

// Encode writes an offer.
func (o Offer) Encode() []byte {
	w := wire.NewWriter()
	w.Array(2)
	writeTree(w, o.Tree)
	w.Array(len(o.Contents))
	for _, c := range o.Contents {
		w.Bytes(c)
	}
	return w.Frame()
}

// DecodeOffer reads an offer.
func DecodeOffer(b []byte) (Offer, error) {
	r := wire.NewReader(b)
	r.Tuple(2)
	o := Offer{Tree: readTree(r)}
	for range r.Array(MaxOfferContents) {
		o.Contents = append(o.Contents, r.Bytes(int(MaxOfferBytes-o.Bytes())))
	}
	return o, r.Err()
}
