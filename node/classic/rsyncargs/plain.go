package rsyncargs

import (
	"slices"
	"strings"
)

// plain are the options that say how files travel, which attributes they keep, or what is printed. None
// selects paths. None names a file of this machine either, which --confine-root would refuse.
var plain = strings.Fields(`a archive r recursive delete
	l links p perms t times g group o owner D devices specials H hard-links A acls X xattrs O omit-dir-times J omit-link-times
	no-perms no-p no-group no-g no-owner no-o no-D no-devices no-specials chmod chown usermap groupmap numeric-ids super fake-super
	S sparse W whole-file no-whole-file no-W c checksum inplace partial P fsync preallocate
	z compress compress-choice compress-level zc zl skip-compress bwlimit
	e rsh rsync-path port address 4 ipv4 6 ipv6 timeout contimeout no-motd
	v verbose q quiet h human-readable i itemize-changes progress stats info`)

// Plain tells whether args add only such options to ours as mean the same with --files-from as with patterns.
func Plain(args []string) bool {
	places := Operands(args)
	return slices.Contains(args, "%RSYNC-ARGS%") && len(places) == 2 && places[0] == "%watch-dir%/" && slices.Equal(places, args[len(args)-2:]) &&
		!slices.Contains(args, "--") && !slices.ContainsFunc(Options(args), func(o Option) bool {
		return !slices.Contains(plain, o.Name) || strings.Contains(o.Value, "%")
	})
}

// Shallow returns plain arguments for a run that must touch nothing but the paths of its list.
func Shallow(args []string) []string {
	return Overrule(slices.DeleteFunc(slices.Clone(args), func(a string) bool { return a == "--delete" }), "--no-recursive")
}
