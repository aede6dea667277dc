package trust

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// KeySize is the length of a cluster key, in bytes.
const KeySize = 32

// MaxKeys bounds how many keys a file may hold. Two are needed to change a key.
const MaxKeys = 8

const (
	keyForm    = "# clsync cluster key, version "
	keyVersion = "1"
	keyHeader  = keyForm + keyVersion
)

const keyRemark = `# Whoever has this file is a member of the cluster: keep it secret, mode 600.
# One key per line. The first one seals, all are accepted. To change the key while
# the cluster runs: add the new one as second line everywhere, then make it the
# first everywhere, then take the old one out everywhere.
`

// ErrKeyFile is returned for a key file that is not what it should be.
var ErrKeyFile = errors.New("not a usable key file")

// Keys are the cluster's keys: the first seals and issues, all are accepted. They
// do not show up in logs.
type Keys struct{ keys [][]byte }

func (k Keys) String() string       { return fmt.Sprintf("%d cluster keys", len(k.keys)) }
func (k Keys) GoString() string     { return k.String() }
func (k Keys) LogValue() slog.Value { return slog.StringValue(k.String()) }

// Len returns how many keys there are.
func (k Keys) Len() int { return len(k.keys) }

// NewKeys makes Keys of raw ones, the sealing one first.
func NewKeys(keys ...[]byte) (Keys, error) {
	if len(keys) == 0 || len(keys) > MaxKeys {
		return Keys{}, fmt.Errorf("%w: %d keys, want 1 to %d", ErrKeyFile, len(keys), MaxKeys)
	}
	var out Keys
	for i, key := range keys {
		if len(key) != KeySize && len(key) != observerKeySize {
			return Keys{}, fmt.Errorf("%w: key %d has %d bytes, want %d", ErrKeyFile, i+1, len(key), KeySize)
		}
		if len(key) != len(keys[0]) {
			return Keys{}, fmt.Errorf("%w: it has cluster keys and observer keys; keep one kind", ErrKeyFile)
		}
		if bytes.Count(key, key[:1]) == len(key) {
			return Keys{}, fmt.Errorf("%w: key %d is one byte repeated", ErrKeyFile, i+1)
		}
		if slices.ContainsFunc(out.keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			return Keys{}, fmt.Errorf("%w: key %d stands in it twice", ErrKeyFile, i+1)
		}
		out.keys = append(out.keys, bytes.Clone(key))
	}
	return out, nil
}

// GenerateClusterKey returns a fresh cluster key.
func GenerateClusterKey() ([]byte, error) {
	key := make([]byte, KeySize)
	if _, err := rand.Read(key); err != nil {
		return nil, fmt.Errorf("draw a cluster key: %w", err)
	}
	return key, nil
}

// ReadClusterKeys reads a key file. It refuses one that anyone but its owner can
// read or that somebody else could have put there.
func ReadClusterKeys(path string) (Keys, error) {
	text, err := readSecret(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = noKey(path)
	}
	if err != nil {
		return Keys{}, fmt.Errorf("read cluster key: %w", err)
	}
	keys, err := ParseKeys(string(text))
	if err != nil {
		return Keys{}, fmt.Errorf("read cluster key %s: %w", path, err)
	}
	return keys, nil
}

// noKey is the error of a key file that is not there.
type noKey string

func (path noKey) Error() string {
	return fmt.Sprintf("%s is not there: copy it from another node, or make one: clsync keygen -o %s", string(path), signature.ShellQuote(string(path)))
}

func (noKey) Is(err error) bool { return err == ErrKeyFile || err == fs.ErrNotExist }

// ParseKeys reads the text of a key file. It needs no header: the keys' form is check enough. Editors may have put a
// byte-order mark before the first line.
func ParseKeys(text string) (Keys, error) {
	var keys [][]byte
	n := 0
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
		n++
		line = strings.TrimSpace(line)
		if later, ok := strings.CutPrefix(line, keyForm); ok && later != keyVersion {
			return Keys{}, fmt.Errorf("%w: it is of version %s, and this clsync knows version %s", ErrKeyFile, later, keyVersion)
		}
		if line == "" || line[0] == '#' {
			continue
		}
		size := KeySize
		if rest, ok := strings.CutPrefix(line, observerPrefix); ok {
			line, size = rest, observerKeySize
		}
		key, err := base64.StdEncoding.Strict().DecodeString(line)
		if err != nil || len(key) != size { // the line is a secret: it is not quoted
			return Keys{}, fmt.Errorf("%w: line %d is not %d bytes in base64", ErrKeyFile, n, size)
		}
		keys = append(keys, key)
	}
	return NewKeys(keys...)
}

// Text returns the key file that has these keys.
func (k Keys) Text() []byte {
	remark, prefix := keyRemark, ""
	if k.Observer() {
		remark, prefix = "# For an observer: it opens leases, and no tree. Keep it secret, mode 600.\n", observerPrefix
	}
	text := keyHeader + "\n" + remark
	for _, key := range k.keys {
		text += prefix + base64.StdEncoding.EncodeToString(key) + "\n"
	}
	return []byte(text)
}

// WriteKeyFile writes a key file with mode 600, whole or not at all. It never
// replaces a file: the key in it may be the only copy.
func WriteKeyFile(path string, keys Keys) error {
	if keys.Len() == 0 {
		return fmt.Errorf("write cluster key: %w: no key", ErrKeyFile)
	}
	if err := writeNew(path, keys.Text()); err != nil {
		return fmt.Errorf("write cluster key: %w", err)
	}
	return nil
}

// Gossip returns the gossip keys, the sealing one first.
func (k Keys) Gossip(cluster string) [][]byte { return k.derive(useGossip, cluster) }

// Beacon returns the keys that authenticate multicast beacons, the sealing one first.
func (k Keys) Beacon(cluster string) [][]byte { return k.derive(useBeacon, cluster) }

// authorityKeys are the keys of the two certificate authorities of one cluster key.
type authorityKeys struct {
	public             ed25519.PublicKey  // of members
	members, observers ed25519.PrivateKey // members is nil for an observer
}

func (k Keys) authorities(cluster string) (all []authorityKeys) {
	observers := k.derive(useObserver, cluster)
	for i, part := range k.derive(useAuthority, cluster) {
		a := authorityKeys{public: part, observers: ed25519.NewKeyFromSeed(observers[i])}
		if !k.Observer() {
			a.members = ed25519.NewKeyFromSeed(part)
			a.public = a.members.Public().(ed25519.PublicKey)
		}
		all = append(all, a)
	}
	return all
}

// derive gives every use its own key: a stolen gossip key opens no session, and a
// key file copied to a cluster of another name makes no member of it.
func (k Keys) derive(use, cluster string) [][]byte {
	out := make([][]byte, 0, len(k.keys))
	for _, key := range k.keys {
		if k.Observer() {
			out = append(out, observerPart(key, use))
			continue
		}
		d, err := hkdf.Key(sha256.New, key, []byte(cluster), "clsync/1 "+use, KeySize)
		if err != nil {
			panic("derive 32 bytes: " + err.Error()) // only a length beyond 255 hashes fails
		}
		out = append(out, d)
	}
	return out
}
