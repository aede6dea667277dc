package trust

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"fmt"
	"math/big"
	"time"
)

// The dates in certificates are constant and never checked. RFC 5280 defines the second as "no expiry".
var (
	notBefore = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	notAfter  = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// An authority is the certificate authority that is derived from one cluster key.
type authority struct {
	label     string // names it in server names and as the certificate's subject; tells nothing else
	cert      *x509.Certificate
	observers *x509.Certificate // issues the certificates of observers
	own       tls.Certificate   // issued to this node
}

// newAuthority makes the authority and this node's certificate from it. Both are
// functions of their inputs, Ed25519 signatures included.
func newAuthority(keys authorityKeys, node ed25519.PrivateKey, name string) (a *authority, err error) {
	sum := sha256.Sum256(keys.public)
	a = &authority{label: hex.EncodeToString(sum[:8])}
	if a.observers, err = newRoot(a.label+observerSuffix, keys.observers.Public().(ed25519.PublicKey), keys.observers); err != nil {
		return nil, err
	}
	// A root never leaves the node and its signature is not checked, so any key can make it.
	if a.cert, err = newRoot(a.label, keys.public, keys.observers); err != nil {
		return nil, err
	}
	if keys.members == nil {
		a.own, err = issue(a.observers, keys.observers, node, name)
	} else {
		a.own, err = issue(a.cert, keys.members, node, name)
	}
	return a, err
}

func newRoot(name string, public ed25519.PublicKey, signer ed25519.PrivateKey) (*x509.Certificate, error) {
	tmpl := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, public, signer)
	if err != nil {
		return nil, fmt.Errorf("make the cluster's authority: %w", err)
	}
	return x509.ParseCertificate(der)
}

// issue makes a node's certificate.
func issue(root *x509.Certificate, key, node ed25519.PrivateKey, name string) (tls.Certificate, error) {
	id, err := NodeIDOf(node.Public().(ed25519.PublicKey))
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf := &x509.Certificate{
		SerialNumber:          new(big.Int).SetBytes(append([]byte{1}, id[:]...)),
		Subject:               pkix.Name{CommonName: name},
		DNSNames:              []string{name},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, root, node.Public(), key)
	if err == nil {
		leaf, err = x509.ParseCertificate(der)
	}
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("issue the node's certificate: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: node, Leaf: leaf}, nil
}

// issued tells whether a issued leaf to a node. No clock is asked: see the
// package's comment.
func (a *authority) issued(leaf *x509.Certificate) bool {
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	pool.AddCert(a.observers)
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots:       pool,
		CurrentTime: notBefore,
		KeyUsages:   []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	return err == nil && !leaf.IsCA
}
