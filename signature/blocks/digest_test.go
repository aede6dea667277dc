package blocks

import (
	"crypto/cipher"
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

// A countingSHA counts the bytes that are really hashed.
type countingSHA struct {
	marshalledHash
	bytes *int
}

func (c countingSHA) Write(b []byte) (int, error) {
	*c.bytes += len(b)
	return c.marshalledHash.Write(b)
}

// digestOf hashes a content in pieces of that length, and returns how many of its bytes went through SHA-256.
func digestOf(t *testing.T, c *Cache, content []byte, piece int) (hashed int) {
	t.Helper()
	d := c.NewDigest()
	d.sha = countingSHA{sha256.New().(marshalledHash), &hashed}
	for b := range slices.Chunk(content, piece) {
		d.Write(b, TagOf(b))
	}
	if d.Sum() != signature.HashOf(content) {
		t.Fatalf("wrong hash of %d bytes", len(content))
	}
	return hashed
}

// withMAC has chunks tagged on any processor.
func withMAC(t *testing.T) {
	was, now := mac, newMAC()
	mac = func() cipher.AEAD { return now }
	t.Cleanup(func() { mac = was })
}

func TestDigestSkipsAKnownBeginning(t *testing.T) {
	withMAC(t)
	const piece = 4096
	old := noise(1, 8*piece)
	edited := func(at int) []byte {
		b := slices.Clone(old)
		b[at]++
		return b
	}
	for name, c := range map[string]struct {
		content []byte
		hashed  int
	}{
		"again":             {old, 0},
		"appended":          {slices.Concat(old, []byte("line")), 4},
		"cut":               {old[:3*piece+1], 1},
		"first byte":        {edited(0), 8 * piece},
		"in the middle":     {edited(5*piece - 1), 4 * piece},
		"last byte":         {edited(8*piece - 1), piece},
		"two change places": {slices.Concat(old[piece:2*piece], old[:piece], old[2*piece:]), 8 * piece},
	} {
		known := new(Cache)
		digestOf(t, known, old, piece)
		if got := digestOf(t, known, c.content, piece); got != c.hashed {
			t.Errorf("%s: %d bytes were hashed, want %d", name, got, c.hashed)
		}
	}
}

// Contents of few different pieces meet each other's midstates all the time.
func TestDigestIsAlwaysRight_I2(t *testing.T) {
	withMAC(t)
	r, known := rand.New(rand.NewPCG(1, 2)), new(Cache)
	for range 5000 {
		content := make([]byte, r.IntN(1000))
		for range r.IntN(3) * min(1, len(content)) {
			content[r.IntN(len(content))/50*50] = 1
		}
		digestOf(t, known, content, 50<<r.IntN(3))
	}
}

func TestDigestWithoutMAC(t *testing.T) {
	withMAC(t)
	mac = func() cipher.AEAD { return nil }
	known := new(Cache)
	for seed := range byte(2) {
		if got := digestOf(t, known, noise(seed, 1000), 100); got != 1000 {
			t.Errorf("%d bytes were hashed", got)
		}
	}
}

func TestMidstatesAreBounded_I12(t *testing.T) {
	withMAC(t)
	most := int(Tagged() / Chunk)
	known := new(Cache)
	for seed := range byte(9) {
		digestOf(t, known, noise(seed, most-1), 1)
		if got := digestOf(t, known, noise(seed, most-1), 1); got != 0 {
			t.Errorf("of the largest content with midstates, %d chunks were hashed again", got)
		}
	}
	if n := len(known.midstates.young) + len(known.midstates.old); n*entryBytes > 2*generationBytes {
		t.Errorf("%d are kept", n)
	}
}
