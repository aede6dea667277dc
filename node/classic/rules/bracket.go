package rules

import (
	"errors"
	"fmt"
	"strings"
)

// A set is what a bracket expression matches: one byte of these.
type set [256]bool

// String writes the set for regexp, as ranges.
func (s *set) String() string {
	var out strings.Builder
	for lo := 0; lo < len(s); lo++ {
		if !s[lo] {
			continue
		}
		hi := lo
		for hi+1 < len(s) && s[hi+1] {
			hi++
		}
		fmt.Fprintf(&out, `\x{%02x}-\x{%02x}`, lo, hi)
		lo = hi
	}
	if out.Len() == 0 {
		return `[^\x{00}-\x{10ffff}]`
	}
	return `[` + out.String() + `]`
}

var errBracket = errors.New(`"[" without its "]"`)

// An element is one item of a bracket expression: a byte or a class.
type element struct {
	lo    byte
	class *set // nil for a byte
}

// bracket reads a bracket expression after its "[" (1003.1, 9.3.5), in byte order
// as the C locale has it.
func (p *parser) bracket() (*set, error) {
	s := new(set)
	not := p.more() && p.in[p.pos] == '^'
	if not {
		p.pos++
	}
	for first := true; ; first = false {
		if !p.more() {
			return nil, errBracket
		}
		if p.in[p.pos] == ']' && !first {
			p.pos++
			break
		}
		if !first && p.in[p.pos] == '-' && !strings.HasPrefix(p.in[p.pos:], "-]") {
			return nil, errors.New(`a "-" in brackets stands between two bytes, first, or last`)
		}
		from, err := p.element()
		if err != nil {
			return nil, err
		}
		if err := p.rest(s, from); err != nil {
			return nil, err
		}
	}
	if not {
		for i := range s {
			s[i] = !s[i]
		}
	}
	return s, nil
}

// rest adds an element to s, or the range that it begins.
func (p *parser) rest(s *set, from element) error {
	if from.class != nil {
		for i := range s {
			s[i] = s[i] || from.class[i]
		}
		return nil
	}
	to := from
	if strings.HasPrefix(p.in[p.pos:], "-") && !strings.HasPrefix(p.in[p.pos:], "-]") {
		p.pos++
		var err error
		if to, err = p.element(); err != nil {
			return err
		}
		if to.class != nil {
			return errors.New("a class in brackets ends no range")
		}
	}
	if to.lo < from.lo {
		return fmt.Errorf("the range %q-%q is empty", from.lo, to.lo)
	}
	for i := int(from.lo); i <= int(to.lo); i++ {
		s[i] = true
	}
	return nil
}

// element reads a byte, [:class:], [=x=] or [.x.]. In the C locale the last two
// are the byte x; only the first of them cannot bound a range.
func (p *parser) element() (element, error) {
	if !p.more() {
		return element{}, errBracket
	}
	c := p.in[p.pos]
	p.pos++
	if c != '[' || !p.more() || !strings.ContainsRune(":=.", rune(p.in[p.pos])) {
		return element{lo: c}, nil
	}
	kind := p.in[p.pos]
	name, rest, ok := strings.Cut(p.in[p.pos+1:], string(kind)+"]")
	if !ok {
		return element{}, errBracket
	}
	p.pos = len(p.in) - len(rest)
	if kind == ':' {
		member, ok := classes[name]
		if !ok {
			return element{}, fmt.Errorf("there is no class [:%s:]", name)
		}
		s := new(set)
		for i := range 128 {
			s[i] = member(byte(i))
		}
		return element{class: s}, nil
	}
	if len(name) != 1 {
		return element{}, fmt.Errorf("[%c%s%c] names no single byte", kind, name, kind)
	}
	if kind == '=' {
		s := new(set)
		s[name[0]] = true
		return element{class: s}, nil
	}
	return element{lo: name[0]}, nil
}

// classes are those of the C locale.
var classes = map[string]func(byte) bool{
	"alpha":  alpha,
	"digit":  digit,
	"alnum":  func(c byte) bool { return alpha(c) || digit(c) },
	"upper":  func(c byte) bool { return 'A' <= c && c <= 'Z' },
	"lower":  func(c byte) bool { return 'a' <= c && c <= 'z' },
	"space":  func(c byte) bool { return c == ' ' || '\t' <= c && c <= '\r' },
	"blank":  func(c byte) bool { return c == ' ' || c == '\t' },
	"punct":  func(c byte) bool { return graph(c) && !alpha(c) && !digit(c) },
	"print":  func(c byte) bool { return graph(c) || c == ' ' },
	"graph":  graph,
	"cntrl":  func(c byte) bool { return c < ' ' || c == 0x7f },
	"xdigit": func(c byte) bool { return digit(c) || 'a' <= c && c <= 'f' || 'A' <= c && c <= 'F' },
}

func alpha(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }
func digit(c byte) bool { return '0' <= c && c <= '9' }
func graph(c byte) bool { return ' ' < c && c < 0x7f }
