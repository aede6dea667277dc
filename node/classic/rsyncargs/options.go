// Package rsyncargs reads the arguments that a user gives for rsync, with their macros unexpanded.
package rsyncargs

import (
	"slices"
	"strings"
)

// Letters are rsync's single letters that take a value: the rest of their word,
// or the next one.
const Letters = "@BMTef"

// withValue are rsync's long options that take one.
var withValue = strings.Fields(`address backup-dir block-size bwlimit cc checksum-choice checksum-seed chmod chown compare-dest
	compress-choice compress-level compress-threads confine-root contimeout copy-as copy-dest debug early-input exclude exclude-from
	files-from filter groupmap iconv include include-from info link-dest log-file log-file-format log-format max-alloc max-delete
	max-size min-size modify-window only-write-batch out-format outbuf partial-dir password-file port protocol read-batch
	remote-option rsh rsync-path skip-compress sockopts stderr stop-after stop-at suffix temp-dir time-limit timeout usermap
	write-batch zc zl zt`)

// TakesNext tells whether the next argument is the value of an option of rsync.
func TakesNext(arg string) bool {
	if long, ok := strings.CutPrefix(arg, "--"); ok {
		return slices.Contains(withValue, long)
	}
	return len(arg) > 1 && strings.IndexAny(arg, Letters) == len(arg)-1
}

// Operands are the folders among arguments for rsync; the last one is written to.
func Operands(args []string) (out []string) {
	for i := 0; i < len(args); i++ {
		switch a := args[i]; {
		case a == "--":
			return append(out, args[i+1:]...)
		case a == "%RSYNC-ARGS%":
		case len(a) < 2 || a[0] != '-':
			out = append(out, a)
		case TakesNext(a):
			i++
		}
	}
	return out
}

// Overrule returns args with options after %RSYNC-ARGS% and all others that follow it. rsync goes by the last.
func Overrule(args []string, options ...string) []string {
	end := slices.Index(args, "%RSYNC-ARGS%") + 1
	for i := end; i < len(args) && args[i] != "--"; i++ {
		if a := args[i]; len(a) >= 2 && a[0] == '-' {
			if TakesNext(a) {
				i++
			}
			end = min(i+1, len(args))
		}
	}
	return slices.Concat(args[:end], options, args[end:])
}

// An Option is one of rsync's options by its name without dashes, long or a letter.
type Option struct{ Name, Value string }

// String returns the option's name with its dashes.
func (o Option) String() string {
	if len(o.Name) == 1 {
		return "-" + o.Name
	}
	return "--" + o.Name
}

// Options returns the options in rsync's arguments, including those passed on with --remote-option.
func Options(args []string) (out []Option) {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		arg, next := args[i], ""
		if len(arg) < 2 || arg[0] != '-' {
			continue
		}
		if TakesNext(arg) && i+1 < len(args) {
			i++
			next = args[i]
		}
		if long, ok := strings.CutPrefix(arg, "--"); ok {
			name, value, glued := strings.Cut(long, "=")
			if !glued {
				value = next
			}
			out = append(out, Option{name, value})
		}
		for j := 1; j < len(arg) && arg[1] != '-'; j++ {
			o := Option{Name: arg[j : j+1]}
			if strings.Contains(Letters, o.Name) {
				o.Value = strings.TrimPrefix(arg[j+1:], "=") + next
				j = len(arg)
			}
			out = append(out, o)
		}
		if last := out[len(out)-1]; last.Name == "M" || last.Name == "remote-option" {
			out = append(out, Options([]string{last.Value})...)
		}
	}
	return out
}
