package session

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/clsync/clsync/transfer/trust"
)

func TestZerosComeBack(t *testing.T) {
	a, b := pair(t)
	b.serve = echo
	r := rand.New(rand.NewPCG(1, 2))
	lengths := []int{0, 1, len(leastZeros) - 1, len(leastZeros), 2 * len(leastZeros), maxData, maxData + 1, 3 * maxData}
	for i := range 100 {
		var data []byte
		for range r.IntN(8) {
			data = append(data, bytes.Repeat([]byte{byte(r.IntN(2))}, lengths[r.IntN(len(lengths))])...)
		}
		if err := roundTrip(a, b, data); err != nil {
			t.Fatal(i, err)
		}
	}
}

// sentFor returns how many bytes of data travel for what is written to a peer with that protocol.
func sentFor(t *testing.T, protocol string, data []byte) (sent int) {
	a, b := pair(t)
	chunks := make(chan *bufio.Reader, 1)
	b.serve = func(in Incoming) {
		if in.Stream.Accept(context.Background()) == nil {
			chunks <- in.Stream.l.r
		}
	}
	a.session(b.id.ID()).peer.Protocol = protocol
	s, err := a.OpenStream(t.Context(), b.id.ID(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Abort(nil)
	if n, err := s.Write(data); err != nil || n != len(data) || s.CloseWrite() != nil {
		t.Fatal(n, err)
	}
	for r := <-chunks; ; {
		kind, n, err := readHead(r)
		if err == nil && kind == kindData {
			_, err = io.CopyN(io.Discard, r, int64(n))
			sent += n
		}
		if err != nil {
			t.Fatal(err)
		} else if kind == kindEOF {
			return sent
		}
	}
}

func TestZerosDoNotTravel(t *testing.T) {
	data := slices.Concat([]byte("head"), make([]byte, 2*len(leastZeros)), []byte("a\x00b"), make([]byte, 9000), []byte("end"))
	if sent := sentFor(t, trust.ALPN, data); sent != 10 {
		t.Errorf("%d bytes were sent", sent)
	}
	if sent := sentFor(t, trust.FirstALPN, data); sent != len(data) {
		t.Errorf("the first release got %d bytes of %d", sent, len(data))
	}
}
