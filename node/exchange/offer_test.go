package exchange

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

func TestWhatIsOffered(t *testing.T) {
	self, other := signature.Actor{Incarnation: 1}, signature.Actor{Incarnation: 2}
	var made recent
	cs := signature.Changeset{Since: signature.VersionVector{self: 5}}
	for i, c := range []struct {
		content string
		author  signature.Actor
		after   uint64
	}{{"new", self, 5}, {"new", self, 5}, {"relayed", other, 5}, {"chmod", self, 4}, {"beyond the budget", self, 5}, {"fits", self, 6}} {
		data := []byte(c.content)
		sig := signature.Signature{Type: signature.File, Size: int64(len(data)), Hash: signature.HashOf(data)}
		made.add(recentContent{sig.Hash, data, c.after})
		cs.Add(signature.PathVersions{Versions: []signature.Version{{Dot: signature.Dot{Actor: c.author, Seq: uint64(6 + i)}, Sig: sig}}})
	}
	for budget, want := range map[int64]string{0: "", 19: "new fits"} {
		if got := bytes.Join(made.choose(self, cs, budget), []byte(" ")); string(got) != want {
			t.Errorf("within %d bytes: %q", budget, got)
		}
	}
}

func TestOffersAreForgotten_I12(t *testing.T) {
	for _, size := range []int{1, message.MaxOfferBytes} {
		var x Exchange
		for i := range 1000 {
			x.Offered(message.Offer{Contents: [][]byte{fmt.Appendf(nil, "%*d", size, i)}})
		}
		_, first := x.offered.find(signature.HashOf(fmt.Appendf(nil, "%*d", size, 0)))
		_, last := x.offered.find(signature.HashOf(fmt.Appendf(nil, "%*d", size, 999)))
		if first || !last || x.offered.bytes > recentOffers*message.MaxOfferBytes {
			t.Errorf("contents of %d bytes: has the first: %v, the last: %v, %d bytes", size, first, last, x.offered.bytes)
		}
	}
}
