package classic

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/clsync/clsync/node/classic"
	"github.com/clsync/clsync/node/classic/rsyncargs"
)

// unsafeOptions are rsync options that suit only a single full run. Later runs get patterns that
// exclude every unchanged path, and they delete at the destination what was deleted here.
var unsafeOptions = []struct {
	names, why string
}{
	{"delete-excluded", "a later run leaves out all that has not changed, and would delete it at the destination; to have what is left out deleted there, run rsync with it once by hand"},
	{"relative R", "a later change would not be found by these names; write the folders into the destination instead: DESTINATION/a/b"},
	{"files-from", "a later run has a list of its own; say what is copied by --include and --exclude, or by --rules-file"},
	{"old-dirs old-d", "folders are kept with all that is in them; for the files at the top alone: --exclude='/*/'"},
	{"read-batch write-batch only-write-batch", "each run has a batch of its own; run rsync with it by hand"},
	{"version V", "rsync tells its version then and copies nothing"},
}

// sourceDeleting are the rsync options that delete at the source.
var sourceDeleting = []string{"remove-source-files", "remove-sent-files"}

// checkOptions refuses options for rsync that would destroy the copy or the source, or
// after which no change arrives. args are as they were given, with macros.
func checkOptions(c *classic.Config, args []string) error {
	given := rsyncargs.Options(args)
	ours := slices.Contains(args, "%RSYNC-ARGS%")
	batch := ours || c.Mode.Rsync() && slices.ContainsFunc(args, func(a string) bool { return strings.Contains(a, "%INCLUDE-LIST") })
	deletes := ours || slices.ContainsFunc(given, func(o rsyncargs.Option) bool { return strings.HasPrefix(o.Name, "del") })
	for _, o := range given {
		if deletes && slices.Contains(sourceDeleting, o.Name) {
			return wrong(codeUsage, "%s does not go with a mirror: what rsync removes here would be deleted at the destination, too; to move files away, run rsync without --delete", o)
		}
		if !batch {
			continue
		}
		for _, u := range unsafeOptions {
			if slices.Contains(strings.Fields(u.names), o.Name) {
				return wrong(codeUsage, "%s does not go with a mirror: %s", o, u.why)
			}
		}
		switch {
		case (o.Name == "filter" || o.Name == "f") && isRiskRule(o.Value):
			return wrong(codeUsage, "the filter rule %q does not go with a mirror: a later run would delete at the destination what it names and has not changed", o.Value)
		case o.Name == "log-file" && within(c.Watch, o.Value):
			return wrong(codeUsage, "the log file %q lies in the watched folder: each run would be a reason for the next", o.Value)
		}
	}
	return nil
}

// within tells whether file, a path in a handler's arguments, lies in dir.
func within(dir, file string) bool {
	if !filepath.IsAbs(file) {
		file = filepath.Join(dir, file) // where handlers run
	}
	return strings.HasPrefix(filepath.Clean(file), strings.TrimSuffix(dir, "/")+"/")
}

// isRiskRule tells whether a filter rule makes rsync delete excluded files at the destination: "R
// *.o", "risk *.o", or the equivalent "+r *.o".
func isRiskRule(rule string) bool {
	kind := strings.TrimLeft(rule, " ")
	if end := strings.IndexAny(kind, " _"); end >= 0 {
		kind = kind[:end]
	}
	word, modifiers, _ := strings.Cut(kind, ",")
	if rest, short := strings.CutPrefix(word, "+"); short {
		word, modifiers = "include", modifiers+rest
	}
	return word == "risk" || strings.HasPrefix(word, "R") || word == "include" && strings.Contains(modifiers, "r")
}

// shadowedFilters returns the filter options in args that have no effect. rsync uses the first rule
// that matches, and those of %RSYNC-ARGS% match everything.
func shadowedFilters(args []string) (idle []string) {
	at := slices.Index(args, "%RSYNC-ARGS%")
	if at < 0 {
		return nil
	}
	before, after := rsyncargs.Options(args[:at]), rsyncargs.Options(args[at+1:])
	// The rules of -C come last, whatever its position.
	heard := slices.ContainsFunc(before, func(o rsyncargs.Option) bool { return (o.Name == "filter" || o.Name == "f") && o.Value == "-C" })
	for i, o := range append(before, after...) {
		cvs := o.Name == "C" || o.Name == "cvs-exclude"
		if cvs && !heard || !cvs && i >= len(before) && slices.Contains(filterNames, o.Name) {
			idle = append(idle, o.String())
		}
	}
	return idle
}
