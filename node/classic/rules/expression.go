package rules

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// maxRepeat is the greatest interval bound that the matcher takes; POSIX asks for
// 255, glibc goes to 32767.
const maxRepeat = 1000

// An expression is a POSIX extended regular expression over bytes.
type expression struct {
	re *regexp.Regexp
	// prefix are the bytes that every match begins with at the start of the path;
	// anchored tells whether a match has to begin there at all.
	prefix   string
	anchored bool
}

// compile reads a POSIX extended regular expression as regcomp of the GNU C
// library does in the C locale (IEEE Std 1003.1-2017, 9.4): "." and negated
// brackets match a newline too, "^" and "$" only the ends of the path, a backslash
// in brackets is itself. What Go's matcher cannot do the same way is an error:
// back references, \< and \>, repetitions beyond 1000.
//
// regexp.CompilePOSIX reads another language: lines instead of paths, runes
// instead of bytes, escapes within brackets. So the expression is rewritten for
// regexp.Compile, with each byte as the rune of that number.
func compile(s string) (*expression, error) {
	p := parser{in: s}
	out, err := p.alternatives(0)
	if err != nil {
		return nil, err
	}
	re, err := regexp.Compile(`(?s)` + out)
	if err != nil {
		return nil, fmt.Errorf("too large to be matched here: %w", err)
	}
	e := &expression{re: re}
	e.prefix, e.anchored = literalPrefix(s)
	return e, nil
}

func (e *expression) match(path string) bool { return e.re.MatchString(latin(path)) }

// couldMatch tells whether a path that begins with dir might match. It has no false negatives.
func (e *expression) couldMatch(dir string) bool {
	return !e.anchored || strings.HasPrefix(dir, e.prefix) || strings.HasPrefix(e.prefix, dir)
}

// latin makes a rune of every byte.
func latin(s string) string {
	i := 0
	for i < len(s) && s[i] < 0x80 {
		i++
	}
	if i == len(s) {
		return s
	}
	b := make([]byte, i, len(s)+8)
	copy(b, s)
	for ; i < len(s); i++ {
		if c := s[i]; c < 0x80 {
			b = append(b, c)
		} else {
			b = append(b, 0xc0|c>>6, 0x80|c&0x3f)
		}
	}
	return string(b)
}

// literalPrefix returns the plain bytes after a leading "^". An expression with alternatives counts as unanchored.
func literalPrefix(s string) (prefix string, anchored bool) {
	if !strings.HasPrefix(s, "^") || strings.Contains(s, "|") {
		return "", false
	}
	i := 1
	for i < len(s) && !strings.ContainsRune(`^$.[]()*+?{}|\`, rune(s[i])) {
		i++
	}
	if i < len(s) && strings.ContainsRune("*?{+", rune(s[i])) && i > 1 {
		i-- // the last byte is repeated, maybe not at all
	}
	return s[1:i], true
}

var errUnclosed = errors.New(`"(" without its ")"`)

// parser rewrites an expression. Its errors are for people.
type parser struct {
	in  string
	pos int
}

func (p *parser) more() bool { return p.pos < len(p.in) }

// alternatives reads up to the end, or, within a group, up to its ")".
func (p *parser) alternatives(depth int) (string, error) {
	if depth > 200 {
		return "", errors.New("groups nested more than 200 deep")
	}
	var out strings.Builder
	for {
		branch, err := p.branch(depth)
		if err != nil {
			return "", err
		}
		out.WriteString(branch)
		if !p.more() || p.in[p.pos] != '|' {
			return out.String(), nil
		}
		p.pos++
		out.WriteByte('|')
	}
}

// branch reads a sequence of pieces.
func (p *parser) branch(depth int) (string, error) {
	var out strings.Builder
	for p.more() {
		c := p.in[p.pos]
		if c == '|' || c == ')' && depth > 0 {
			break
		}
		atom, repeats, err := p.atom(depth)
		if err != nil {
			return "", err
		}
		for repeats && p.more() {
			bounds, ok, err := p.repetition()
			if err != nil {
				return "", err
			}
			if !ok {
				break
			}
			atom = `(?:` + atom + bounds + `)`
		}
		out.WriteString(atom)
	}
	return out.String(), nil
}

// atom reads one piece without its repetitions, and tells whether it may have any.
func (p *parser) atom(depth int) (out string, repeats bool, err error) {
	c := p.in[p.pos]
	p.pos++
	switch c {
	case '^':
		return `\A`, false, nil
	case '$':
		return `\z`, false, nil
	case '.':
		return `.`, true, nil
	case '*', '+', '?', '{':
		return "", false, fmt.Errorf("%q repeats nothing", c)
	case '(':
		in, err := p.alternatives(depth + 1)
		if err != nil {
			return "", false, err
		}
		if !p.more() {
			return "", false, errUnclosed
		}
		p.pos++
		return `(?:` + in + `)`, true, nil
	case '[':
		set, err := p.bracket()
		if err != nil {
			return "", false, err
		}
		return set.String(), true, nil
	case '\\':
		return p.escape()
	}
	return single(c), true, nil
}

// escape reads what follows a backslash: a supported GNU operator, or a literal byte.
func (p *parser) escape() (out string, repeats bool, err error) {
	if !p.more() {
		return "", false, errors.New(`a "\" at the end quotes nothing`)
	}
	c := p.in[p.pos]
	p.pos++
	switch c {
	case 'w':
		return `[0-9A-Za-z_]`, true, nil
	case 'W':
		return `[^0-9A-Za-z_]`, true, nil
	case 's':
		return `[\t\n\v\f\r ]`, true, nil
	case 'S':
		return `[^\t\n\v\f\r ]`, true, nil
	case 'b':
		return `\b`, false, nil
	case 'B':
		return `\B`, false, nil
	case '`':
		return `\A`, false, nil
	case '\'':
		return `\z`, false, nil
	case '<', '>':
		return "", false, fmt.Errorf(`"\%c" is not known here: write \b, or name what stands around the word`, c)
	}
	if '1' <= c && c <= '9' {
		return "", false, fmt.Errorf(`back references ("\%c") are not part of POSIX extended expressions and not known here`, c)
	}
	return single(c), true, nil
}

// repetition reads one of * + ? {m,n} if it comes next.
func (p *parser) repetition() (bounds string, ok bool, err error) {
	switch c := p.in[p.pos]; c {
	case '*', '+', '?':
		p.pos++
		return string(c), true, nil
	case '{':
		p.pos++
		bounds, err := p.interval()
		return bounds, err == nil, err
	}
	return "", false, nil
}

func (p *parser) interval() (string, error) {
	text, rest, ok := strings.Cut(p.in[p.pos:], "}")
	if !ok {
		return "", errors.New(`"{" without its "}"`)
	}
	p.pos = len(p.in) - len(rest)
	from, to, ranged := strings.Cut(text, ",")
	low, err := bound(from, ranged && to != "")
	if err != nil {
		return "", fmt.Errorf("{%s}: %w", text, err)
	}
	switch {
	case !ranged:
		return fmt.Sprintf("{%d}", low), nil
	case to == "":
		return fmt.Sprintf("{%d,}", low), nil
	}
	high, err := bound(to, false)
	if err != nil {
		return "", fmt.Errorf("{%s}: %w", text, err)
	}
	if high < low {
		return "", fmt.Errorf("{%s}: the first number is the greater", text)
	}
	return fmt.Sprintf("{%d,%d}", low, high), nil
}

// bound reads a number of an interval. As in the GNU library, an omitted lower bound is 0.
func bound(s string, optional bool) (int, error) {
	if s == "" && optional {
		return 0, nil
	}
	if s == "" {
		return 0, errors.New("no number")
	}
	n := 0
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return 0, fmt.Errorf("%q is no number", s)
		}
		if n = n*10 + int(s[i]-'0'); n > maxRepeat {
			return 0, fmt.Errorf("more than %d repetitions are not known here", maxRepeat)
		}
	}
	return n, nil
}

func single(c byte) string { return fmt.Sprintf(`\x{%02x}`, c) }
