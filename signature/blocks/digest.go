package blocks

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding"
	"hash"
	"sync"

	"golang.org/x/sys/cpu"

	"github.com/clsync/clsync/signature"
)

// SHA-256 goes through a content from its first byte, and its state after a chunk follows from the state before
// it and the chunk alone. So a Cache remembers those midstates. Of a log that has grown, only the end is then
// hashed; of a file that was renamed, copied or read a moment ago, next to nothing.
//
// Unlike a block sum, a midstate is trusted. So its chunk is recognised by GMAC, which is several times as fast as SHA-256.
// The key and the tags never leave the process. Two chunks then have the same tag with a chance below 2^-110, however they were chosen.

// Chunk is the size of the pieces after which a midstate is kept.
const Chunk = 1 << 20

// Tagged returns how many bytes of a content may have midstates. More would push its own beginning out of the Cache.
func Tagged() int64 {
	if mac() == nil {
		return 0
	}
	return generationBytes / entryBytes / 2 * Chunk
}

// A Tag identifies a chunk. The zero Tag identifies none.
type Tag [16]byte

// mac is nil where GMAC is not available, or would be no faster than SHA-256.
var mac = sync.OnceValue(func() cipher.AEAD {
	if !(cpu.X86.HasAES && cpu.X86.HasPCLMULQDQ || cpu.ARM64.HasAES && cpu.ARM64.HasPMULL) {
		return nil
	}
	return newMAC()
})

func newMAC() cipher.AEAD {
	key := make([]byte, 16)
	rand.Read(key) // never fails
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil { // as with GODEBUG=fips140=only
		return nil
	}
	return gcm
}

// TagOf returns the tag of a chunk. A nonce would protect only a tag that others get to see.
func TagOf(chunk []byte) Tag {
	if len(chunk) == Chunk && chunk[0] == 0 && bytes.Equal(chunk[1:], chunk[:Chunk-1]) {
		return tagOfZeros()
	}
	return seal(chunk)
}

// tagOfZeros is that of most chunks of a sparse file.
var tagOfZeros = sync.OnceValue(func() Tag { return seal(make([]byte, Chunk)) })

func seal(chunk []byte) (t Tag) {
	if m := mac(); m != nil {
		m.Seal(t[:0], make([]byte, m.NonceSize()), nil, chunk)
	}
	return t
}

// A midstate is a marshalled SHA-256.
type midstate []byte

func (midstate) bytes() int { return entryBytes }

// A step is the hash of a midstate and of the tag of the next chunk.
type step [sha256.Size]byte

// A Digest computes the hash of one content.
type Digest struct {
	known *Cache
	sha   marshalledHash
}

// A marshalledHash is what the standard library promises of its hashes.
type marshalledHash interface {
	hash.Hash
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

// NewDigest returns a Digest that uses and adds to the midstates of c.
func (c *Cache) NewDigest() *Digest { return &Digest{c, sha256.New().(marshalledHash)} }

// Write takes the next bytes of the content, with their tag or the zero one.
func (d *Digest) Write(b []byte, tag Tag) {
	var before midstate
	if d.known != nil && tag != (Tag{}) {
		before = d.state()
	}
	if before == nil {
		d.sha.Write(b)
		return
	}
	key := step(sha256.Sum256(append(before, tag[:]...)))
	if after := d.known.midstates.get(key); after != nil && d.sha.UnmarshalBinary(after) == nil {
		return
	}
	d.sha.Write(b)
	d.known.midstates.add(key, d.state())
}

// state returns nil if the hash cannot tell it.
func (d *Digest) state() midstate {
	b, err := d.sha.MarshalBinary()
	if err != nil {
		return nil
	}
	return b
}

// Sum returns the hash of what was written.
func (d *Digest) Sum() signature.Hash {
	h := signature.Hash{Algorithm: signature.SHA256}
	d.sha.Sum(h.Sum[:0])
	return h
}
