package classic

import (
	"fmt"
	"slices"
	"strings"

	"github.com/clsync/clsync/cmd/clsync/classic/getopt"
)

// optionNamed returns the index in Options of a configuration key, or -1. The key may be shortened as
// on the command line.
func optionNamed(key string) int {
	if i := slices.IndexFunc(Options, func(o Option) bool { return o.Long == key }); i >= 0 || key == "" {
		return i
	}
	found := -1
	for i := range Options {
		if strings.HasPrefix(Options[i].Long, key) {
			if found >= 0 {
				return -1
			}
			found = i
		}
	}
	return found
}

// didYouMean suggests the option most similar to name; "" if none is close.
func didYouMean(name, dashes string) string {
	name, _, _ = strings.Cut(name, "=")
	best, at := "", 0.45
	for i := range Options {
		if o := &Options[i]; !o.Hidden && o.Fate == Honoured {
			if l := similarity(name, o.Long); l >= at && (l > at || best == "") {
				best, at = o.Long, l
			}
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %s%s?", dashes, best)
}

// similarity is the share of letter pairs that two names have in common. Unlike edit distance, it
// finds names that were shortened or reordered.
func similarity(a, b string) float64 {
	pairs := func(s string) (out []string) {
		for i := range len(s) - 1 {
			out = append(out, s[i:i+2])
		}
		return out
	}
	as, bs := pairs(a), pairs(b)
	all, common := len(as)+len(bs), 0
	for _, p := range as {
		if i := slices.Index(bs, p); i >= 0 {
			bs = slices.Delete(bs, i, i+1)
			common++
		}
	}
	return 2 * float64(common) / float64(max(all, 1))
}

// stray returns the words of a command line that are no options and come before "--".
func stray(args []string) []string {
	for i, a := range args {
		if a != "--" {
			continue
		}
		if _, words, err := getopt.Parse(getoptTable(), args[:i], false); err == nil { // else it is an option's value
			return words
		}
	}
	_, words, _ := getopt.Parse(getoptTable(), args, false) // read reports the error
	return words
}

func getoptTable() (table []getopt.Option) {
	for i := range Options {
		o := &Options[i]
		table = append(table, getopt.Option{Long: o.Long, Short: o.Short, Arg: o.Arg, ID: i})
	}
	return table
}
