package classic

import (
	"slices"
	"strings"

	"github.com/clsync/clsync/cmd/clsync/classic/getopt"
	"github.com/clsync/clsync/node/classic/rsyncargs"
)

// Live turns "clsync live [OPTION]... SOURCE DESTINATION" into the classic command
// it stands for. Options that clsync has under the same long name are clsync's; all
// others, and all single letters, are rsync's. printOnly tells that the command is
// to be shown, not run.
func Live(args []string) (command []string, printOnly bool, err error) {
	var own, places []string
	var r rsyncWords
	for len(args) > 0 {
		a := args[0]
		args = args[1:]
		switch {
		case a == "--print-command":
			printOnly = true
		case a == "--":
			places = append(places, args...)
			args = nil
		case len(a) < 2 || a[0] != '-':
			places = append(places, a)
		default:
			mine, needs := owner(a)
			value := []string(nil)
			if needs {
				if len(args) == 0 {
					return nil, false, wrong(codeUsage, "%s requires a value", a)
				}
				value, args = args[:1], args[1:]
			}
			if mine {
				own = append(append(own, a), value...)
			} else {
				r.add(a, value)
			}
		}
	}
	filters, rsync := r.sorted()
	if len(places) != 2 {
		return nil, false, wrong(codeUsage, "clsync live wants a source and a destination, and was given %d", len(places))
	}
	source, destination := places[0], places[1]
	if isRemote(source) {
		return nil, false, wrong(codeUsage, "%s is on another machine: only a folder of this one can be watched", source)
	}
	if !strings.HasSuffix(source, "/") {
		return nil, false, wrong(codeUsage, "write %s/: what is in the folder is kept the same, not a copy of it in the destination", source)
	}
	if len(source) > 1 {
		source = strings.TrimSuffix(source, "/")
	}
	// A slash that ends the destination stays: without it h:/ would be another folder.
	command = append([]string{"clsync", "--mode=rsyncdirect", "--watch-dir=" + source, "--destination-dir=" + destination,
		"--delay-sync=0", "--delay-collect=0", "--delay-collect-bigfile=0"}, own...)
	if len(filters)+len(rsync) > 0 {
		command = append(append(append(command, "--"), literal(filters)...), "%RSYNC-ARGS%")
		command = append(append(command, literal(rsync)...), "%watch-dir%/", "%destination-dir%/")
	}
	return command, printOnly, nil
}

// literal escapes "%" in args, so that no macro is expanded.
func literal(args []string) (out []string) {
	for _, a := range args {
		out = append(out, strings.ReplaceAll(a, "%", "%%"))
	}
	return out
}

// forRsync are the options of both programs that "clsync live" passes to rsync.
var forRsync = []string{"quiet", "verbose", "one-file-system", "debug"}

// owner tells whether arg is an option of clsync, and whether the next argument is its value.
func owner(arg string) (mine, needs bool) {
	name, _, glued := strings.Cut(arg, "=")
	if long, ok := strings.CutPrefix(name, "--"); ok && !slices.Contains(forRsync, long) {
		i := slices.IndexFunc(Options, func(o Option) bool { return o.Long == long })
		if i >= 0 {
			return true, Options[i].Arg == getopt.Required && !glued
		}
	}
	return false, rsyncargs.TakesNext(arg)
}
