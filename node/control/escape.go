package control

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Escape returns s as Go would write it between quotes. Plain text stays as it
// is; Unescape gives the bytes back.
func Escape(s string) string {
	q := strconv.Quote(s)
	return q[1 : len(q)-1]
}

// Unescape reads what Escape wrote.
func Unescape(s string) (string, error) { return strconv.Unquote(`"` + s + `"`) }

// b64 keeps the bytes of a name that JSON cannot hold.
func b64(s string) string {
	if utf8.ValidString(s) {
		return ""
	}
	return base64.StdEncoding.EncodeToString([]byte(s))
}

// Escape escapes every name in s and keeps the bytes where needed. The server calls it once. Slices
// are copied, because the engine may still use them.
func (s *Status) Escape() {
	each(&s.Problems, func(p *string) { *p = Printable(*p) })
	each(&s.Notices, func(p *string) { *p = Printable(*p) })
	if s.Quorum != nil {
		q := *s.Quorum
		each(&q.Twice, func(u *string) { *u = Escape(*u) })
		s.Quorum = &q
	}
	each(&s.Peers, func(p *Peer) {
		p.Name, p.Addr, p.LastError = Escape(p.Name), Escape(p.Addr), Printable(p.LastError)
	})
	each(&s.Seeds, func(d *Seed) { d.Addr, d.Reason = Escape(d.Addr), Printable(d.Reason) })
	each(&s.Refused, func(r *Refused) {
		r.Name, r.Addr, r.Reason = Escape(r.Name), Escape(r.Addr), Printable(r.Reason)
	})
	each(&s.Trees, func(t *Tree) {
		t.Path, t.Reason, t.BackendReason = Escape(t.Path), Printable(t.Reason), Printable(t.BackendReason)
		each(&t.Joining, func(n *string) { *n = Escape(*n) })
		each(&t.Blocked, (*PathNote).escape)
		each(&t.Missing, (*PathNote).escape)
		each(&t.Reading, (*PathNote).escape)
		each(&t.Writing, (*PathNote).escape)
		each(&t.Open, (*PathNote).escape)
		each(&t.Unreadable, (*PathNote).escape)
		each(&t.LocalPaths, (*PathNote).escape)
		each(&t.XattrsDropped, (*PathNote).escape)
		each(&t.BlockedUnits, (*PathNote).escape)
		each(&t.Frozen, (*PathNote).escape)
		each(&t.Unleased, (*PathNote).escape)
		each(&t.Behind, (*Behind).escape)
		each(&t.Flagged, (*PathNote).escape)
		each(&t.Mounts, (*PathNote).escape)
		each(&t.Disputed, (*PathNote).escape)
		each(&t.Rotten, (*PathNote).escape)
		each(&t.Peers, func(l *Lag) { l.Name = Escape(l.Name) })
	})
}

func (n *PathNote) escape() {
	n.PathB64, n.Path, n.Reason = b64(n.Path), Escape(n.Path), Printable(n.Reason)
}

func (b *Brake) escape() {
	b.Node = Escape(b.Node)
	each(&b.By, func(n *BrakedBy) { n.Node = Escape(n.Node) })
	each(&b.Unheard, func(n *Unheard) { n.Node, n.Reason = Escape(n.Node), Printable(n.Reason) })
	each(&b.Sample, func(p *BrakePath) { p.PathB64, p.Path = b64(p.Path), Escape(p.Path) })
}

func (c *Conflict) escape() {
	c.PathB64, c.Path = b64(c.Path), Escape(c.Path)
	c.ObjB64, c.Object = b64(c.Object), Escape(c.Object)
	c.Why, c.Node = Printable(c.Why), Escape(c.Node)
}

// ObjectPath returns the unescaped path of the kept object.
func (c Conflict) ObjectPath() (string, error) { return raw(c.Object, c.ObjB64) }

// RawPath returns the unescaped path in the tree.
func (c Conflict) RawPath() (string, error) { return raw(c.Path, c.PathB64) }

func raw(escaped, b string) (string, error) {
	if b == "" {
		return Unescape(escaped)
	}
	out, err := base64.StdEncoding.DecodeString(b)
	return string(out), err
}

// Printable escapes unprintable characters. It leaves quotes and backslashes alone, because error
// texts contain names that are quoted already.
func Printable(s string) string {
	var b strings.Builder
	for i := 0; i < len(s); {
		r, n := rune(s[i]), 1
		if r >= 0x80 {
			r, n = utf8.DecodeRuneInString(s[i:])
		}
		switch {
		case n == 1 && s[i] >= 0x80:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case strconv.IsPrint(r):
			b.WriteString(s[i : i+n])
		default:
			q := strconv.QuoteRune(r)
			b.WriteString(q[1 : len(q)-1])
		}
		i += n
	}
	return b.String()
}

// each replaces list with a changed copy. The copy is never nil, so a list is never null in JSON.
func each[T any](list *[]T, change func(*T)) {
	out := make([]T, len(*list))
	copy(out, *list)
	for i := range out {
		change(&out[i])
	}
	*list = out
}
