package rules

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
)

// Bounds of a rules file.
const (
	MaxRules = 10_000
	MaxLine  = 4096    // bytes
	MaxFile  = 4 << 20 // bytes
)

var (
	// ErrRule is returned for a line that is no rule.
	ErrRule = errors.New("no rule")
	// ErrExpression is returned for an invalid expression, or one that cannot be matched as the GNU C
	// library would.
	ErrExpression = errors.New("bad expression")
	// ErrOnce is returned by Reload for rules that were read from a pipe or a
	// terminal: there is nothing to read again.
	ErrOnce = errors.New("can be read only once")
)

// Parse reads the bytes of a rules file. The last line need not end in a newline, and lines may
// end as Windows has them.
func Parse(file []byte) (*Rules, error) {
	if len(file) > MaxFile {
		return nil, fmt.Errorf("%w: more than %d bytes of rules", ErrRule, MaxFile)
	}
	r := new(Rules)
	n := 0
	file = bytes.TrimPrefix(file, []byte("\ufeff")) // a byte order mark
	for line := range bytes.SplitSeq(file, []byte("\n")) {
		n++
		line = bytes.TrimSuffix(line, []byte("\r"))
		if text := bytes.TrimLeft(line, " \t"); len(text) == 0 || text[0] == '#' {
			continue
		}
		if len(r.list) == MaxRules {
			return nil, fmt.Errorf("line %d: %w: more than %d rules", n, ErrRule, MaxRules)
		}
		u, err := parseRule(string(line))
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		r.list = append(r.list, u)
	}
	return r, nil
}

func parseRule(line string) (u rule, err error) {
	bad := func(format string, args ...any) (rule, error) {
		return rule{}, fmt.Errorf("%w: %s: %w", ErrRule, strconv.Quote(line), fmt.Errorf(format, args...))
	}
	switch {
	case len(line) > MaxLine:
		return rule{}, fmt.Errorf("%w: longer than %d bytes", ErrRule, MaxLine)
	case bytes.IndexByte([]byte(line), 0) >= 0:
		return bad("no path holds a NUL")
	case line[0] != '+' && line[0] != '-':
		return bad(`a rule begins with "+" or "-"`)
	case len(line) == 1:
		return bad(`after the sign comes one of the letters f d w m W s *`)
	}
	u.admit = line[0] == '+'
	switch line[1] {
	case 'f', 'F':
		u.files, u.actions = true, everything
	case 'd', 'D':
		u.folders, u.actions = true, everything
	case 'w':
		u.folders, u.actions = true, walk
	case 'm', 'M':
		u.folders, u.actions = true, monitor
	case 'W':
		u.folders, u.actions = true, walk|monitor
	case 's', 'S':
		u.folders, u.actions = true, sync
	case '*':
		u.files, u.folders, u.others, u.actions = true, true, true, everything
	default:
		return bad("%q is none of the letters f d w m W s *", line[1])
	}
	if u.expr, err = compile(line[2:]); err != nil {
		return rule{}, fmt.Errorf("%w %s: %w", ErrExpression, strconv.Quote(line[2:]), err)
	}
	if err := checkMistakes(line[2:], u.admit || u.files || u.actions != everything); err != nil {
		return bad("%w", err)
	}
	return u, nil
}

// Load reads a rules file, which may be a pipe.
func Load(path string) (*Rules, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read rules: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, MaxFile+1))
	if err != nil {
		return nil, fmt.Errorf("read rules: %w", err)
	}
	r, err := Parse(b)
	if err != nil {
		return nil, fmt.Errorf("read rules: %s: %w", strconv.Quote(path), err)
	}
	return r, nil
}

// Reload reads a regular rules file again. On an error the caller keeps its rules. A pipe is refused:
// it would now be empty, and empty rules admit everything.
func Reload(path string) (*Rules, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("read rules again: %w", err)
	}
	if !fi.Mode().IsRegular() {
		return nil, fmt.Errorf("read rules again: %s: %w", strconv.Quote(path), ErrOnce)
	}
	return Load(path)
}
