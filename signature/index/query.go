package index

import (
	"encoding/binary"
	"strings"

	"github.com/clsync/clsync/signature"
)

// Ascend yields all records strictly beneath dir, in byte order of the whole path
// ("a-b" comes before "a/b"); beneath "" are all.
func (s *Store) Ascend(dir signature.Path, yield func(signature.Record) bool) {
	s.AscendAfter(dir, "", yield)
}

// AscendAfter is Ascend for the paths greater than after.
func (s *Store) AscendAfter(dir, after signature.Path, yield func(signature.Record) bool) {
	prefix := beneath(dir)
	c := s.cursorWithin(records, prefix)
	for ok := c.seek(max(prefix, string(after)+"\x00")); ok && strings.HasPrefix(c.key, prefix); ok = c.next() {
		r, ok := s.decode(signature.Path(c.key), c.sealed)
		if !ok || !yield(r) {
			return
		}
	}
}

// Children yields the records directly beneath dir, in byte order of the path. What
// lies deeper is jumped over, not read.
func (s *Store) Children(dir signature.Path, yield func(signature.Record) bool) {
	s.ChildrenAfter(dir, "", yield)
}

// ChildrenAfter is Children for the paths greater than after.
func (s *Store) ChildrenAfter(dir, after signature.Path, yield func(signature.Record) bool) {
	prefix := beneath(dir)
	c := s.cursorWithin(records, prefix)
	for ok := c.seek(max(prefix, string(after)+"\x00")); ok && strings.HasPrefix(c.key, prefix); {
		if i := strings.IndexByte(c.key[len(prefix):], '/'); i >= 0 {
			ok = c.seek(c.key[:len(prefix)+i] + string(rune('/'+1)))
			continue
		}
		r, read := s.decode(signature.Path(c.key), c.sealed)
		if !read || !yield(r) {
			return
		}
		ok = c.next()
	}
}

// Since yields every record with a version that k does not cover, once, in order of the
// least such dot (actor, then seq). Dots that k covers are skipped unread.
func (s *Store) Since(k signature.VersionVector, yield func(signature.Record) bool) {
	c := s.cursor(dots)
	for ok := c.seek(""); ok; {
		d, p, whole := splitDotKey(c.key)
		if !whole {
			s.damaged(dots, c.key, "length")
			return
		}
		if k.Covers(d) {
			past, more := pastSeq(d.Actor, k[d.Actor])
			ok = more && c.seek(past)
			continue
		}
		r, found := s.recordFor(dots, c.key, p)
		if !found {
			return
		}
		if _, has := r.Find(d); !has {
			s.damaged(dots, c.key, "leads to a record that does not list it")
			return
		}
		if least, _ := leastUnknown(r, k); least == d && !yield(r) {
			return
		}
		ok = c.next()
	}
}

// ByHash yields the paths whose applied version is on disk with the content h, in order.
func (s *Store) ByHash(h signature.Hash, yield func(signature.Path) bool) {
	if h.Algorithm == signature.NoHash {
		return
	}
	prefix := hashPrefix(h)
	c := s.cursorWithin(hashes, prefix)
	for ok := c.seek(prefix); ok && strings.HasPrefix(c.key, prefix); ok = c.next() {
		p := signature.Path(c.key[sumLen:])
		r, found := s.recordFor(hashes, c.key, p)
		if !found || r.OnDisk.Hash == h && !yield(p) {
			return
		}
	}
}

// ByDot yields the path that has the version with dot d.
func (s *Store) ByDot(d signature.Dot, yield func(signature.Path) bool) {
	prefix := dotPrefix(d)
	c := s.cursorWithin(dots, prefix)
	for ok := c.seek(prefix); ok && strings.HasPrefix(c.key, prefix); ok = c.next() {
		if !yield(signature.Path(c.key[len(prefix):])) {
			return
		}
	}
}

// ByInode yields the paths that named the inode when last inspected, in order.
func (s *Store) ByInode(dev, ino uint64, yield func(signature.Path) bool) {
	s.byInodePrefix(inodePrefix(dev, ino), func(_ uint64, p signature.Path) bool { return yield(p) })
}

// ByDevice yields the inodes of a device in order, each with every path that ByInode has for it.
func (s *Store) ByDevice(dev uint64, yield func(ino uint64, p signature.Path) bool) {
	s.byInodePrefix(devicePrefix(dev), yield)
}

// Devices yields the devices for which ByDevice has any path, in order.
func (s *Store) Devices(yield func(uint64) bool) {
	c := s.cursor(inodes)
	for from, more := "", true; more && c.seek(from); from, more = pastPrefix(c.key[:deviceLen]) {
		if len(c.key) <= inodeLen {
			s.damaged(inodes, c.key, "length")
			return
		}
		if !yield(binary.BigEndian.Uint64(bytesOf(c.key))) {
			return
		}
	}
}

func (s *Store) byInodePrefix(prefix string, yield func(uint64, signature.Path) bool) {
	c := s.cursorWithin(inodes, prefix)
	for ok := c.seek(prefix); ok && strings.HasPrefix(c.key, prefix); ok = c.next() {
		if len(c.key) <= inodeLen {
			s.damaged(inodes, c.key, "length")
			return
		}
		if !yield(binary.BigEndian.Uint64(bytesOf(c.key[deviceLen:])), signature.Path(c.key[inodeLen:])) {
			return
		}
	}
}

// ByLeaf yields the paths in leaf l that have any version, in order.
func (s *Store) ByLeaf(l signature.Leaf, yield func(signature.Path) bool) {
	prefix := leafPrefix(l)
	c := s.cursorWithin(leaves, prefix)
	for ok := c.seek(prefix); ok && strings.HasPrefix(c.key, prefix); ok = c.next() {
		if !yield(signature.Path(c.key[leafLen:])) {
			return
		}
	}
}

// Tombstones yields the paths greater than after that have only tombstones, in byte order.
func (s *Store) Tombstones(after signature.Path, yield func(signature.Path) bool) {
	c := s.cursor(tombstones)
	for ok := c.seek(string(after) + "\x00"); ok; ok = c.next() {
		if !yield(signature.Path(c.key)) {
			return
		}
	}
}

// recordFor returns the record that a derived key points to. If there is none, the index is damaged.
func (s *Store) recordFor(from bucket, key string, p signature.Path) (signature.Record, bool) {
	r, ok := s.Get(p)
	if !ok {
		s.damaged(from, key, "leads to no record")
	}
	return r, ok
}
