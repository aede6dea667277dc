package signature

import (
	"crypto/sha256"
	"encoding/hex"
)

// EmptyHash is the hash of no bytes.
var EmptyHash = HashOf(nil)

// HashOf returns the hash of a content.
func HashOf(content []byte) Hash { return Hash{Algorithm: SHA256, Sum: sha256.Sum256(content)} }

// String returns the hash in hexadecimal, for people and file names.
func (h Hash) String() string {
	if h.Algorithm == NoHash {
		return "none"
	}
	return hex.EncodeToString(h.Sum[:])
}
