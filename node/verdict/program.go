package verdict

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/clsync/clsync/signature"
)

// Env is the essentials of the facts, for a program's environment.
func Env(f Facts) map[string]string {
	var sides, ran, held, major []string
	for _, s := range f.Sides {
		sides = append(sides, s.Name)
		if s.Ran == RanYes {
			ran = append(ran, s.Name)
		}
		if s.Lease {
			held = append(held, s.Name)
		}
		if s.Majority != nil && *s.Majority {
			major = append(major, s.Name)
		}
	}
	newest := Decide(Policy{Rule: Newest}, f)
	return map[string]string{
		"CLSYNC_HOOK": "on-split-brain", "CLSYNC_CASE": f.Case, "CLSYNC_ATTEMPT": strconv.Itoa(f.Attempt), "CLSYNC_NODE": f.Node,
		"CLSYNC_TREE": f.Tree, "CLSYNC_ROOT": f.Root, "CLSYNC_UNIT": string(f.Unit), "CLSYNC_PATH": string(f.Path), "CLSYNC_CLASS": string(f.Class),
		"CLSYNC_SIDES": strings.Join(sides, " "), "CLSYNC_RAN": strings.Join(ran, " "), "CLSYNC_LEASE": strings.Join(held, " "),
		"CLSYNC_MAJORITY": strings.Join(major, " "),
		"CLSYNC_NEWEST":   newest.Winner, "CLSYNC_NEWEST_WHY": newest.Reason, "CLSYNC_MOST_CHANGES": Decide(Policy{Rule: MostChanges}, f).Winner,
	}
}

// Table formats the changes of all sides, one per line, so that "sort -n" puts the latest last. The
// tab-separated fields are: the time of the change in Unix seconds by the deciding node's clock (0:
// unknown); the uncorrected mtime; the side; the kind; the size in bytes; "noise" or "-"; the escaped
// path from the unit's folder.
func Table(f Facts) []byte {
	var b bytes.Buffer
	for i := range f.Sides {
		s := &f.Sides[i]
		for _, c := range s.Changes {
			var at, mtime time.Time
			if t, ok := s.changeTime(c); ok && s.Clock != nil {
				at = t.Add(-time.Duration(s.Clock.Ahead))
			}
			if c.Mtime != nil {
				mtime = *c.Mtime
			}
			word := "-"
			if c.Noise {
				word = "noise"
			}
			fmt.Fprintf(&b, "%s\t%s\t%s\t%s\t%d\t%s\t%s\n", unixText(at), unixText(mtime), s.Name, c.Kind, c.Size, word, c.Path.escaped())
		}
	}
	return b.Bytes()
}

// unixText writes a time as find -printf %T@ does, with nine decimals.
func unixText(t time.Time) string {
	if t.Unix() < 0 { // includes the zero time
		return "0"
	}
	return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond())
}

// Bounds of a program's answer.
const (
	MaxDefer = 24 * time.Hour
	maxNote  = 1 << 10
)

// ErrAnswer is returned for a program whose output is not a valid answer.
var ErrAnswer = errors.New("that is no answer")

// programAnswer is the JSON of a program's answer.
type programAnswer struct {
	Winner   string `json:"winner"`
	KeepBoth bool   `json:"keep_both"`
	Defer    *int64 `json:"defer"` // seconds
	Hold     bool   `json:"hold"`
	Note     string `json:"note"`
}

// Parse reads what a program printed before it ended with exit status 0: the name of a
// node of the side that is to stay, or one JSON object with "winner" and perhaps
// "keep_both", or "defer" in seconds, or "hold"; and "note" for the log.
func Parse(output []byte, f Facts) (Answer, error) {
	if why := f.invalid(); why != "" {
		return Answer{}, fmt.Errorf("%w: %s", ErrAnswer, why)
	}
	text := strings.TrimSpace(string(output))
	s := programAnswer{Winner: text}
	switch {
	case text == "":
		return Answer{}, fmt.Errorf("%w: it printed nothing", ErrAnswer)
	case text[0] == '{':
		s = programAnswer{}
		d := json.NewDecoder(strings.NewReader(text))
		d.DisallowUnknownFields()
		if err := d.Decode(&s); err != nil {
			return Answer{}, fmt.Errorf("%w: %w", ErrAnswer, err)
		}
		if d.More() {
			return Answer{}, fmt.Errorf("%w: more follows the JSON object", ErrAnswer)
		}
	}
	a := Answer{Reason: "the program says so"}
	if note := printable(s.Note); note != "" {
		a.Reason = note
	}
	n := 0
	for _, chosen := range []bool{s.Winner != "", s.Defer != nil, s.Hold} {
		if chosen {
			n++
		}
	}
	switch {
	case n != 1:
		return Answer{}, fmt.Errorf(`%w: it has to name one of "winner", "defer" and "hold", and named %d`, ErrAnswer, n)
	case s.KeepBoth && s.Winner == "":
		return Answer{}, fmt.Errorf(`%w: "keep_both" without "winner" does not say which stays in its place`, ErrAnswer)
	case s.Hold:
		return a, nil
	case s.Defer != nil:
		if *s.Defer < 1 || *s.Defer > int64(MaxDefer/time.Second) {
			return Answer{}, fmt.Errorf(`%w: "defer" is %d and must be from 1 to %d seconds`, ErrAnswer, *s.Defer, int64(MaxDefer/time.Second))
		}
		a.Outcome, a.Defer = Defer, time.Duration(*s.Defer)*time.Second
		return a, nil
	}
	i := slices.IndexFunc(f.Sides, func(side Side) bool { return side.has(s.Winner) })
	if i < 0 {
		var parties []string
		for _, side := range f.Sides {
			parties = append(parties, side.Name)
		}
		return Answer{}, fmt.Errorf("%w: %s is on none of the sides, which are %s", ErrAnswer, signature.Quote(s.Winner[:min(len(s.Winner), 100)]), strings.Join(parties, " and "))
	}
	a.Outcome, a.Winner = Win, f.Sides[i].Name
	if s.KeepBoth {
		a.Outcome = KeepBoth
	}
	return a, nil
}

// printable keeps a note to one line of bounded length.
func printable(s string) string {
	s = strings.Map(func(r rune) rune {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s)
	if len(s) > maxNote {
		s = strings.ToValidUTF8(s[:maxNote], "")
	}
	return strings.TrimSpace(s)
}
