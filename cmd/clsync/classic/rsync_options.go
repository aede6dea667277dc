package classic

import (
	"slices"
	"strings"
)

// rsyncLetters are rsync's single letters that take a value: the rest of their word,
// or the next one.
const rsyncLetters = "@BMTef"

// rsyncValues are rsync's long options that take one.
var rsyncValues = strings.Fields(`address backup-dir block-size bwlimit cc checksum-choice checksum-seed chmod chown compare-dest
	compress-choice compress-level compress-threads confine-root contimeout copy-as copy-dest debug early-input exclude exclude-from
	files-from filter groupmap iconv include include-from info link-dest log-file log-file-format log-format max-alloc max-delete
	max-size min-size modify-window only-write-batch out-format outbuf partial-dir password-file port protocol read-batch
	remote-option rsh rsync-path skip-compress sockopts stderr stop-after stop-at suffix temp-dir time-limit timeout usermap
	write-batch zc zl zt`)

// takesNext tells whether the next argument is the value of an option of rsync.
func takesNext(arg string) bool {
	if long, ok := strings.CutPrefix(arg, "--"); ok {
		return slices.Contains(rsyncValues, long)
	}
	return len(arg) > 1 && strings.IndexAny(arg, rsyncLetters) == len(arg)-1
}

// operands are the folders among arguments for rsync; the last one is written to.
func operands(args []string) (out []string) {
	for i := 0; i < len(args); i++ {
		switch a := args[i]; {
		case a == "--":
			return append(out, args[i+1:]...)
		case a == "%RSYNC-ARGS%":
		case len(a) < 2 || a[0] != '-':
			out = append(out, a)
		case takesNext(a):
			i++
		}
	}
	return out
}

// A rsyncOption is one of rsync's options by its name without dashes, long or a letter.
type rsyncOption struct{ name, value string }

// String returns the option's name with its dashes.
func (o rsyncOption) String() string {
	if len(o.name) == 1 {
		return "-" + o.name
	}
	return "--" + o.name
}

// rsyncOptions returns the options in rsync's arguments, including those passed on with --remote-option.
func rsyncOptions(args []string) (out []rsyncOption) {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		arg, next := args[i], ""
		if len(arg) < 2 || arg[0] != '-' {
			continue
		}
		if takesNext(arg) && i+1 < len(args) {
			i++
			next = args[i]
		}
		if long, ok := strings.CutPrefix(arg, "--"); ok {
			name, value, glued := strings.Cut(long, "=")
			if !glued {
				value = next
			}
			out = append(out, rsyncOption{name, value})
		}
		for j := 1; j < len(arg) && arg[1] != '-'; j++ {
			o := rsyncOption{name: arg[j : j+1]}
			if strings.Contains(rsyncLetters, o.name) {
				o.value = strings.TrimPrefix(arg[j+1:], "=") + next
				j = len(arg)
			}
			out = append(out, o)
		}
		if last := out[len(out)-1]; last.name == "M" || last.name == "remote-option" {
			out = append(out, rsyncOptions([]string{last.value})...)
		}
	}
	return out
}
