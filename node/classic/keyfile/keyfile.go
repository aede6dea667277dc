// Package keyfile reads configuration of the classic mode: clsync.conf(5), a key
// file as GLib has them.
//
// A file is made of blocks, a "[name]" line each, with lines "key = value" in them.
// Blanks before a line, around the key and before the value do not count; those
// after the value do. Empty lines and lines that begin with "#" say nothing. A
// block may go on later in the file; of a key that is set twice the last one counts.
// Values are bytes, and none of them is special: "\n" is a backslash and an "n".
//
// The key "config-block-inherits" names a block whose settings hold where the block
// itself says nothing.
//
// A file with one wrong line is no configuration at all. Nothing is known here of
// which keys there are.
package keyfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Inherits is the key that names the block to inherit from.
const Inherits = "config-block-inherits"

// Bounds of a file.
const (
	MaxFile  = 4 << 20 // bytes
	MaxChain = 64      // blocks that inherit one from the other
)

var (
	// ErrSyntax is returned for a malformed line.
	ErrSyntax = errors.New("not a key file")
	// ErrNoBlock is returned for a block that is not in the file.
	ErrNoBlock = errors.New("no such block")
	// ErrInherits is returned for blocks that inherit in a circle.
	ErrInherits = errors.New("blocks inherit in a circle")
)

// A Setting is one key of one block.
type Setting struct {
	Key, Value string
	Block      string // the block that sets it
	Line       int    // from 1
}

// A File is what Parse made. It is never changed.
type File struct {
	names  []string // in the order of the file
	blocks map[string][]Setting
}

// Parse reads the bytes of a key file.
func Parse(file []byte) (*File, error) {
	if len(file) > MaxFile {
		return nil, fmt.Errorf("%w: larger than %d bytes", ErrSyntax, MaxFile)
	}
	f := &File{blocks: make(map[string][]Setting)}
	block, n := "", 0
	bad := func(format string, args ...any) (*File, error) {
		return nil, fmt.Errorf("line %d: %w: %s", n, ErrSyntax, fmt.Sprintf(format, args...))
	}
	file = bytes.TrimPrefix(file, []byte("\xef\xbb\xbf")) // a byte order mark
	for raw := range bytes.SplitSeq(file, []byte("\n")) {
		n++
		line := strings.TrimLeft(strings.TrimSuffix(string(raw), "\r"), blanks)
		switch {
		case strings.IndexByte(line, 0) >= 0:
			return bad("a NUL")
		case line == "" || line[0] == '#':
		case line[0] == '[':
			name, rest, ok := strings.Cut(line[1:], "]")
			if !ok || name == "" || strings.Trim(rest, blanks) != "" || strings.IndexFunc(name, control) >= 0 || strings.Contains(name, "[") {
				return bad("%s begins no block: write [name]", strconv.Quote(line))
			}
			block = name
			if _, known := f.blocks[block]; !known {
				f.names, f.blocks[block] = append(f.names, block), nil
			}
		default:
			key, value, ok := strings.Cut(line, "=")
			key = strings.TrimRight(key, blanks)
			switch {
			case !ok || key == "" || strings.ContainsAny(key, "[]"):
				return bad("%s is neither a [block], nor key = value, nor a # comment", strconv.Quote(line))
			case block == "":
				return bad("key %s comes before the first [block]", strconv.Quote(key))
			}
			f.set(Setting{key, strings.TrimLeft(value, blanks), block, n})
		}
	}
	return f, nil
}

const blanks = " \t\v\f\r"

func control(r rune) bool { return r < ' ' || r == 0x7f }

func (f *File) set(s Setting) {
	all := f.blocks[s.Block]
	for i := range all {
		if all[i].Key == s.Key {
			all[i] = s
			return
		}
	}
	f.blocks[s.Block] = append(all, s)
}

// Load reads a key file.
func Load(path string) (*File, error) {
	in, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	defer in.Close()
	b, err := io.ReadAll(io.LimitReader(in, MaxFile+1))
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	f, err := Parse(b)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %s: %w", strconv.Quote(path), err)
	}
	return f, nil
}

// Blocks returns the names of the blocks, in the order of the file.
func (f *File) Blocks() []string { return append([]string(nil), f.names...) }

// Has tells whether the block is in the file.
func (f *File) Has(block string) bool {
	_, ok := f.blocks[block]
	return ok
}

// Settings returns a block's settings merged over those that it inherits. Each key comes once,
// inherited keys first; Inherits itself is omitted. If inherits is not empty, it overrides the block's
// own Inherits.
func (f *File) Settings(block, inherits string) ([]Setting, error) {
	var chain []string
	seen := make(map[string]bool)
	for next := block; next != ""; {
		all, ok := f.blocks[next]
		switch {
		case !ok && len(chain) > 0:
			return nil, fmt.Errorf("block [%s] inherits from [%s]: %w; there are: %s", chain[len(chain)-1], next, ErrNoBlock, f.list())
		case !ok:
			return nil, fmt.Errorf("block [%s]: %w; there are: %s", next, ErrNoBlock, f.list())
		case seen[next]:
			return nil, fmt.Errorf("%w: [%s]", ErrInherits, strings.Join(append(chain, next), "] from ["))
		case len(chain) == MaxChain:
			return nil, fmt.Errorf("%w: more than %d of them, from [%s]", ErrInherits, MaxChain, block)
		}
		seen[next] = true
		chain = append(chain, next)
		next = ""
		for _, s := range all {
			if s.Key == Inherits {
				next = s.Value
			}
		}
		if len(chain) == 1 && inherits != "" {
			next = inherits
		}
	}
	return f.merge(chain), nil
}

// merge combines the blocks of chain. An earlier block overrides a later one.
func (f *File) merge(chain []string) []Setting {
	at := make(map[string]int)
	var out []Setting
	for _, c := range slices.Backward(chain) {
		for _, s := range f.blocks[c] {
			if s.Key == Inherits {
				continue
			}
			if j, known := at[s.Key]; known {
				out[j] = s
				continue
			}
			at[s.Key] = len(out)
			out = append(out, s)
		}
	}
	return out
}

func (f *File) list() string {
	if len(f.names) == 0 {
		return "none"
	}
	return strings.Join(f.names, ", ")
}
