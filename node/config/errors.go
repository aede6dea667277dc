package config

import (
	"fmt"
	"strings"
)

// An Error is one thing wrong in a file.
type Error struct {
	File string
	Line int // 0 if it is of no line in particular
	Msg  string
}

func (e Error) Error() string {
	if e.Line == 0 {
		return fmt.Sprintf("%s: %s", e.File, e.Msg)
	}
	return fmt.Sprintf("%s:%d: %s", e.File, e.Line, e.Msg)
}

// Errors are all that is wrong in a file, in the order of its lines.
type Errors []Error

func (es Errors) Error() string {
	lines := make([]string, len(es))
	for i, e := range es {
		lines[i] = e.Error()
	}
	return strings.Join(lines, "\n")
}

// nearest returns the known word that s was probably meant to be.
func nearest(s string, known []string) (string, bool) {
	best, at := "", max(1, len(s)/3)+1
	for _, k := range known {
		if d := distance(strings.ToLower(s), k); d < at {
			best, at = k, d
		}
	}
	return best, best != ""
}

// distance is the edit distance of a and b in bytes. Swapping two neighbours is one edit.
func distance(a, b string) int {
	before, last := []int(nil), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row := make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, last = last, row
	}
	return last[len(b)]
}

// oneOf checks that *got is one of words, ignoring case, and normalises its case.
func oneOf[S ~string](got *S, words ...S) error {
	all, plain := "", make([]string, len(words))
	for i, w := range words {
		if strings.EqualFold(string(*got), string(w)) {
			*got = w
			return nil
		}
		all += fmt.Sprintf(", %q", w)
		plain[i] = string(w)
	}
	if near, ok := nearest(string(*got), plain); ok {
		return fmt.Errorf("%q is none of %s; did you mean %q?", *got, all[2:], near)
	}
	return fmt.Errorf("%q is none of %s", *got, all[2:])
}
