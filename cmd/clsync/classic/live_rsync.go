package classic

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/clsync/clsync/node/classic/rsyncargs"
)

// filterNames are the options of rsync that say what is copied.
var filterNames = []string{"exclude", "include", "exclude-from", "include-from", "filter", "f", "F", "C", "cvs-exclude"}

// rsyncWords are options for rsync as "clsync live" was given them.
type rsyncWords struct{ filters, others []string }

// add sorts an option, with its separate value if any, into filters or others.
func (r *rsyncWords) add(word string, value []string) {
	name, glued, ok := strings.Cut(word, "=")
	if long, isLong := strings.CutPrefix(name, "--"); isLong {
		to := &r.others
		if slices.Contains(filterNames, long) || long == "from0" {
			to = &r.filters
		}
		switch {
		case len(value) > 0:
			value = []string{absoluteFile(long, value[0])}
		case ok:
			word = name + "=" + absoluteFile(long, glued)
		}
		*to = append(append(*to, word), value...)
		return
	}
	f, o := splitLetters(word)
	to := &r.others
	if f != "" {
		r.filters = append(r.filters, "-"+f)
	}
	if o != "" {
		r.others = append(r.others, "-"+o)
	}
	if strings.HasSuffix(f, "f") {
		to = &r.filters
	}
	if len(value) > 0 && to == &r.filters {
		value = []string{absoluteFile("filter", value[0])}
	}
	*to = append(*to, value...)
}

// sorted returns the filter options, which go before ours, and the other options, which go after ours.
// Among filters rsync takes the first match; among other options, the last.
func (r *rsyncWords) sorted() (filters, others []string) {
	given := rsyncargs.Options(r.others)
	value := func(names ...string) (string, bool) {
		for _, o := range slices.Backward(given) {
			if slices.Contains(names, o.Name) {
				return o.Value, true
			}
		}
		return "", false
	}
	filters = r.filters
	if o := rsyncargs.Options(filters); slices.ContainsFunc(o, func(o rsyncargs.Option) bool { return o.Name == "0" || o.Name == "from0" }) {
		filters = append(filters, "--no-from0") // our own lists are separated by newlines
	}
	// rsync appends the filters of -C and --backup after ours, which match everything. So spell them out here.
	if slices.ContainsFunc(rsyncargs.Options(filters), func(o rsyncargs.Option) bool { return o.Name == "C" || o.Name == "cvs-exclude" }) {
		filters = append(filters, "--filter=:C", "--filter=-C")
	}
	_, backup := value("b", "backup")
	if _, elsewhere := value("backup-dir"); backup && !elsewhere {
		suffix, given := value("suffix")
		if !given {
			suffix = "~"
		}
		filters = append(filters, "--filter=P *"+suffix)
	}
	return filters, r.others
}

// absoluteFile makes a local file name in an option's value absolute, because rsync runs in the watched folder.
func absoluteFile(option, value string) string {
	before := ""
	switch option {
	case "exclude-from", "include-from", "log-file", "password-file", "early-input":
	case "filter":
		for _, merge := range []string{"merge ", ". "} {
			if file, ok := strings.CutPrefix(value, merge); ok {
				before, value = merge, file
			}
		}
		if before == "" {
			return value
		}
	default:
		return value
	}
	if value == "" || value == "-" {
		return before + value
	}
	if abs, err := filepath.Abs(value); err == nil {
		value = abs
	}
	return before + value
}

// splitLetters splits a cluster like -avFz into the letters of filter options and all others.
func splitLetters(word string) (filters, others string) {
	for i := 1; i < len(word); i++ {
		one := word[i : i+1]
		if strings.Contains(rsyncargs.Letters, one) {
			one = word[i:]
			i = len(word)
		}
		if strings.Contains("0CFf", one[:1]) {
			filters += one
		} else {
			others += one
		}
	}
	return filters, others
}
