package signature

import (
	"crypto/sha256"
	"encoding/hex"
)

// EmptyHash is the hash of no bytes.
var EmptyHash = Hash{Algorithm: SHA256, Sum: sha256.Sum256(nil)}

// String returns the hash in hexadecimal, for people and file names.
func (h Hash) String() string {
	if h.Algorithm == NoHash {
		return "none"
	}
	return hex.EncodeToString(h.Sum[:])
}
