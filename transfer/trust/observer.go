package trust

import (
	"crypto/ed25519"
	"crypto/tls"
	"slices"
	"strings"
)

// An observer key is derived from a cluster key. It has what it takes to gossip, to tell members
// from strangers and to be known as an observer, but not the secret that makes a member.

const (
	observerPrefix = "observer:" // of its line in a key file
	observerSuffix = "-observer" // of the name of the authority that issues to observers

	useGossip    = "gossip"
	useBeacon    = "beacon"
	useAuthority = "authority"
	useObserver  = "observer"
)

// observerParts are the parts of an observer key. For useAuthority it has only the public key.
var observerParts = [...]string{useGossip, useBeacon, useObserver, useAuthority}

const observerKeySize = len(observerParts) * KeySize

// Observer tells whether these are observer keys.
func (k Keys) Observer() bool { return len(k.keys) > 0 && len(k.keys[0]) == observerKeySize }

// ForObserver returns the observer key of each key.
func (k Keys) ForObserver(cluster string) Keys {
	if k.Observer() {
		return k
	}
	out := Keys{make([][]byte, len(k.keys))}
	for _, use := range observerParts {
		for i, part := range k.derive(use, cluster) {
			if use == useAuthority {
				part = ed25519.NewKeyFromSeed(part).Public().(ed25519.PublicKey)
			}
			out.keys[i] = append(out.keys[i], part...)
		}
	}
	return out
}

func observerPart(key []byte, use string) []byte {
	at := slices.Index(observerParts[:], use) * KeySize
	return slices.Clone(key[at : at+KeySize])
}

// IsObserver tells whether the peer of a verified connection has an observer key only. Its
// certificate cannot name another issuer than the one that has signed it.
func IsObserver(cs tls.ConnectionState) bool {
	return len(cs.PeerCertificates) == 0 || strings.HasSuffix(cs.PeerCertificates[0].Issuer.CommonName, observerSuffix)
}
