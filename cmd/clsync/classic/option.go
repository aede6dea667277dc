// Package classic is the command line of the classic program: "clsync" called with
// options and no sub-command.
//
// One table (Options) drives all that knows of options: the parser, the keys of the
// configuration file, --help, the man page and completion.
package classic

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/clsync/clsync/cmd/clsync/classic/getopt"
	"github.com/clsync/clsync/node/classic"
)

// A Fate says whether an option is supported.
type Fate int

const (
	Honoured Fate = iota
	Ignored       // accepted; one line says why it has no effect
	Refused       // the program ends with code 22 and says what replaces it
)

// An Option is one row of the table.
type Option struct {
	Long  string
	Short byte // 0 if there is none
	Arg   getopt.Arg
	Value string // what help calls its value; "" for switches
	Bare  string // the value when none is given; "" means 1
	Off   string // a value that turns the option off, besides "" and, for switches, 0
	Group Group
	Help  string // one sentence without its full stop
	// Default describes the default for people.
	Default string
	Fate    Fate
	Why     string   // why it is ignored or refused, and what replaces it
	Repeat  bool     // repeated values accumulate; otherwise the last one wins
	Words   []string // the values there are, for completion; nil: any
	Hidden  bool     // not in --help
	set     func(*draft, string) error
}

// Group is a heading of --help and of the man page.
type Group string

// The groups, in the order in which people read them.
const (
	What     Group = "What to watch, where to send, how"
	Timing   Group = "Timing"
	Failures Group = "Failures"
	Once     Group = "Initial sync and single runs"
	Lists    Group = "Lists"
	Noticing Group = "Noticing changes"
	Daemon   Group = "Daemon"
	Hooks    Group = "Hooks"
	Ids      Group = "Privileges"
	Other    Group = "Options of clsync 0.4.5 that have no effect or are refused"
)

// Groups are all of them.
var Groups = []Group{What, Timing, Failures, Once, Lists, Noticing, Daemon, Hooks, Ids, Other}

// A draft is the configuration while options are being applied to it.
type draft struct {
	classic.Config
	dir        string // relative paths are beneath it; "": the current folder
	configFile string
	block      string
	inherits   string
	stray      []string // words of the command line that are no options and come before "--"
	notes      []string // for Request.Notes
	help       bool
	version    bool
}

// abs makes a path absolute.
func (d *draft) abs(p string) (string, error) {
	if !filepath.IsAbs(p) {
		p = filepath.Join(d.dir, p)
	}
	return filepath.Abs(p)
}

// Wrong is an error in the command line or the configuration, with its exit code.
type Wrong struct {
	Code int
	Msg  string
}

func (w *Wrong) Error() string { return w.Msg }

// Exit codes are errno values, as in clsync 0.4.5.
const (
	codeValue = int(syscall.EFAULT) // 14: an invalid value
	codeUsage = int(syscall.EINVAL) // 22
)

func wrong(code int, format string, args ...any) error {
	return &Wrong{code, fmt.Sprintf(format, args...)}
}

// off tells whether v turns the option off. Such a value is accepted even for a refused option.
func (o *Option) off(v string) bool {
	if o.Value == "" {
		n, err := number(v)
		return err == nil && n == 0
	}
	return v == "" || v == o.Off
}

// text sets a string.
func text(field func(*draft) *string) func(*draft, string) error {
	return func(d *draft, v string) error {
		*field(d) = v
		return nil
	}
}

// flag sets a switch; "0" and "" turn it off.
func flag(field func(*draft) *bool) func(*draft, string) error {
	return func(d *draft, v string) error {
		n, err := number(v)
		if err != nil {
			return wrong(codeValue, "want 1 or 0, not %q", v)
		}
		*field(d) = n != 0
		return nil
	}
}

// count sets a number that is not negative.
func count(field func(*draft) *int) func(*draft, string) error {
	return func(d *draft, v string) error {
		n, err := number(v)
		if err == nil && n > 1<<31-1 {
			err = wrong(codeValue, "%s is too great", v)
		}
		*field(d) = int(n)
		return err
	}
}

// seconds sets a duration of whole seconds.
func seconds(field func(*draft) *time.Duration) func(*draft, string) error {
	return func(d *draft, v string) error {
		n, err := number(v)
		if err == nil && n > 1<<31-1 {
			err = wrong(codeValue, "%s is too great", v)
		}
		*field(d) = time.Duration(n) * time.Second
		return err
	}
}

// word sets one of the values in all; "" keeps the default.
func word[T ~string](code int, what string, field func(*draft) *T, all ...T) func(*draft, string) error {
	return func(d *draft, v string) error {
		if v == "" {
			return nil
		}
		for _, one := range all {
			if v == string(one) {
				*field(d) = one
				return nil
			}
		}
		return wrong(code, "no such %s: %q; there are %s", what, v, join(all))
	}
}

func join[T ~string](words []T) string {
	var s []string
	for _, w := range words {
		s = append(s, string(w))
	}
	return strings.Join(s, ", ")
}

// number reads what C's strtol reads with base 0, blanks around it, and takes the
// empty text for 0.
func number(v string) (int64, error) {
	s := strings.Trim(v, " \t\n\v\f\r")
	if s == "" {
		return 0, nil
	}
	base := 10
	digits := s
	switch {
	case strings.HasPrefix(s, "0x"), strings.HasPrefix(s, "0X"):
		base, digits = 16, s[2:]
	case strings.HasPrefix(s, "0") && len(s) > 1:
		base, digits = 8, s[1:]
	}
	n, err := strconv.ParseUint(digits, base, 63)
	if errors.Is(err, strconv.ErrRange) {
		return 0, wrong(codeValue, "%q is too great a number", v)
	}
	if err != nil {
		return 0, wrong(codeValue, "%q is not a whole number of zero or more", v)
	}
	return int64(n), nil
}
