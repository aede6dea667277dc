// Package getopt reads command lines exactly as GNU getopt_long(3) does: glued values, optional
// arguments, unique prefixes of long options, options after operands, and "--".
//
// Its tests compare it with glibc. One thing is not supported: the "-W foo" form that glibc has for
// option strings with "W;".
package getopt

import (
	"errors"
	"fmt"
	"strings"
)

// Arg says whether an option takes a value.
type Arg int

const (
	None     Arg = iota
	Required     // glued, after "=", or the next argument whatever it is
	Optional     // glued or after "=" only
)

// An Option is one row of the caller's table. Rows with equal ID are one option
// under several names.
type Option struct {
	Long  string // without the dashes; may be empty
	Short byte   // 0 if there is none
	Arg   Arg
	ID    int
}

// A Found is one option of the command line, in its order.
type Found struct {
	ID    int
	Value string
	Set   bool // a value was given
}

// An Error is the first thing wrong in a command line.
type Error struct {
	Kind   error
	Option string   // as it was written, with its dashes
	Near   []string // for ErrAmbiguous: the candidates
}

// The kinds of errors.
var (
	ErrUnknown    = errors.New("unrecognized option")
	ErrAmbiguous  = errors.New("ambiguous option")
	ErrNeedsValue = errors.New("option requires a value")
	ErrNoValue    = errors.New("option takes no value")
)

func (e *Error) Error() string {
	s := fmt.Sprintf("%v: %s", e.Kind, e.Option)
	if len(e.Near) > 0 {
		s += "; it may be --" + strings.Join(e.Near, ", --")
	}
	return s
}

func (e *Error) Unwrap() error { return e.Kind }

// Parse reads args, which do not include the program's name. What is no option is
// an operand, and so is everything after a "--" that is not an option's value. With
// posix the first operand ends the options, as with POSIXLY_CORRECT in the
// environment. It stops at the first error, with what was found before it.
func Parse(table []Option, args []string, posix bool) (found []Found, operands []string, err error) {
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		switch {
		case arg == "--":
			return found, append(operands, args...), nil
		case len(arg) < 2 || arg[0] != '-':
			operands = append(operands, arg)
			if posix {
				return found, append(operands, args...), nil
			}
			continue
		}
		var e *Error
		if strings.HasPrefix(arg, "--") {
			found, args, e = long(table, arg, args, found)
		} else {
			found, args, e = short(table, arg[1:], args, found)
		}
		if e != nil {
			return found, nil, e
		}
	}
	return found, operands, nil
}

// long reads one "--name" or "--name=value".
func long(table []Option, arg string, rest []string, found []Found) ([]Found, []string, *Error) {
	name, value, glued := strings.Cut(arg[2:], "=")
	o, near := lookup(table, name)
	switch {
	case len(near) > 0:
		return found, rest, &Error{ErrAmbiguous, "--" + name, near}
	case o == nil:
		return found, rest, &Error{Kind: ErrUnknown, Option: "--" + name}
	case glued && o.Arg == None:
		return found, rest, &Error{Kind: ErrNoValue, Option: "--" + o.Long}
	case glued:
		return append(found, Found{o.ID, value, true}), rest, nil
	case o.Arg != Required:
		return append(found, Found{ID: o.ID}), rest, nil
	case len(rest) == 0:
		return found, rest, &Error{Kind: ErrNeedsValue, Option: "--" + o.Long}
	}
	return append(found, Found{o.ID, rest[0], true}), rest[1:], nil
}

// lookup finds the option with that name or unique prefix, or the names that it
// may be short for. Rows that are one option do not make a prefix ambiguous.
func lookup(table []Option, name string) (only *Option, near []string) {
	differ := false
	for i := range table {
		o := &table[i]
		switch {
		case o.Long == "" || !strings.HasPrefix(o.Long, name):
			continue
		case o.Long == name:
			return o, nil
		case only == nil:
			only = o
		case o.ID != only.ID || o.Arg != only.Arg:
			differ = true
		}
		near = append(near, o.Long)
	}
	if !differ {
		near = nil
	}
	return only, near
}

// short reads a cluster of one-letter options without its dash.
func short(table []Option, cluster string, rest []string, found []Found) ([]Found, []string, *Error) {
	for cluster != "" {
		letter := cluster[0]
		cluster = cluster[1:]
		o := byLetter(table, letter)
		switch {
		case o == nil:
			return found, rest, &Error{Kind: ErrUnknown, Option: "-" + string([]byte{letter})}
		case o.Arg == None:
			found = append(found, Found{ID: o.ID})
			continue
		case cluster != "":
			return append(found, Found{o.ID, cluster, true}), rest, nil
		case o.Arg == Optional:
			return append(found, Found{ID: o.ID}), rest, nil
		case len(rest) == 0:
			return found, rest, &Error{Kind: ErrNeedsValue, Option: "-" + string([]byte{letter})}
		}
		return append(found, Found{o.ID, rest[0], true}), rest[1:], nil
	}
	return found, rest, nil
}

func byLetter(table []Option, letter byte) *Option {
	if letter == 0 { // no argument can contain NUL
		return nil
	}
	for i := range table {
		if table[i].Short == letter {
			return &table[i]
		}
	}
	return nil
}
