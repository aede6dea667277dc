package index

import (
	"fmt"
	"strings"

	"go.etcd.io/bbolt"
)

// A cursor walks one bucket of both layers in key order. It stays valid across puts and
// commits, and continues after its current key.
type cursor struct {
	l      *layers
	b      bucket
	within string // a prefix: keys past it are of no interest
	key    string
	sealed []byte

	at  *bbolt.Cursor
	age uint64
	low pair // the entry under at; zero at the end
	eof bool
}

func (l *layers) cursor(b bucket) *cursor { return &cursor{l: l, b: b} }

func (l *layers) cursorWithin(b bucket, prefix string) *cursor {
	return &cursor{l: l, b: b, within: prefix}
}

// seek goes to the first key from key on, and tells whether there is one.
func (c *cursor) seek(key string) bool {
	return c.seekFile(key) && c.merge(key)
}

// next goes to the next key.
func (c *cursor) next() bool {
	if c.l.err != nil {
		return false
	}
	from := c.key
	if c.l.over[c.b].Len() > 0 || c.age != c.l.age {
		from += "\x00"
	}
	switch {
	case c.age != c.l.age || c.l.tx == nil:
		if !c.seekFile(from) {
			return false
		}
	case !c.eof && c.low.key <= c.key:
		if !c.step() {
			return false
		}
	}
	return c.merge(from)
}

// errOrder ends a walk through damaged pages that refer to one another. That would pass for work; see Operations.
var errOrder = fmt.Errorf("%w: keys out of order", ErrDamaged)

// seekFile moves the lower layer to the first key from key on.
func (c *cursor) seekFile(key string) bool {
	return c.l.read(c.b, func(in *bbolt.Bucket) error {
		if c.at == nil || c.age != c.l.age {
			c.at, c.age = in.Cursor(), c.l.age
		}
		k, v := c.at.Seek(bytesOf(key))
		if k != nil && string(k) < key {
			return errOrder
		}
		return c.set(k, v)
	})
}

func (c *cursor) step() bool {
	return c.l.read(c.b, func(*bbolt.Bucket) error {
		k, v := c.at.Next()
		if k != nil && string(k) <= c.low.key {
			return errOrder
		}
		return c.set(k, v)
	})
}

// set copies the entry, because the mapped file is valid only during the transaction.
func (c *cursor) set(k, v []byte) error {
	c.eof = k == nil
	c.low = pair{}
	if len(k) > maxKey || len(v) > maxValue {
		return fmt.Errorf("%w: key and value of %d and %d bytes", ErrDamaged, len(k), len(v))
	}
	if !c.eof {
		c.low = pair{string(k), append(make([]byte, 0, len(v)), v...)}
	}
	return nil
}

// merge moves to the lesser key of the two layers. If the keys are equal, the upper layer wins.
func (c *cursor) merge(from string) bool {
	var high pair
	past := false
	c.l.over[c.b].AscendGreaterOrEqual(pair{key: from}, func(p pair) bool {
		if !c.eof && (c.low.key < p.key || c.low.key == p.key && !c.step()) {
			return false
		}
		high = p
		past = p.sealed == nil && !strings.HasPrefix(p.key, c.within) // or every seek after a mass removal would walk all removed keys
		return p.sealed == nil && !past
	})
	switch {
	case c.l.err != nil || past:
		return false
	case high.sealed != nil:
		c.key, c.sealed = high.key, high.sealed
		return true
	case c.eof:
		return false
	}
	c.key, c.sealed = c.low.key, c.low.sealed
	if _, right := unseal(bytesOf(c.key), c.sealed); !right {
		c.l.damaged(c.b, c.key, "checksum")
		return false
	}
	return true
}
