package handler

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/clsync/clsync/node/classic/rsyncargs"
	"github.com/clsync/clsync/signature"
)

// A Command is one run of a handler.
type Command struct {
	Program string
	Args    []string
	Lists   []string // files to remove afterwards
	Changes []Change // the changes of this run; nil if they cannot be attributed to one run
	// Warnings name the paths that the list format cannot represent.
	Warnings []string
	// Fallback is the batch to compose without Spec.FilesFrom if rsync rejects this run's
	// --files-from. It is nil for other runs.
	Fallback *Batch
}

// Remove removes the command's list files.
func (c Command) Remove() error {
	var errs []error
	for _, f := range c.Lists {
		errs = append(errs, os.Remove(f))
	}
	return errors.Join(errs...)
}

// maxArguments bounds the bytes of names in one argument vector; Linux takes 128
// KiB at least, environment included, and 2 MiB usually.
const maxArguments = 512 << 10

// Compose writes the lists of a batch and returns the commands to run, in order.
// Each command's lists exist when it is returned. On an error nothing is left behind.
func Compose(s Spec, b Batch) (cmds []Command, err error) {
	defer func() {
		if err != nil {
			for _, c := range cmds {
				err = errors.Join(err, c.Remove())
			}
			cmds = nil
		}
	}()
	if len(b.Changes) == 0 {
		return nil, nil
	}
	switch s.Style {
	case Simple:
		for _, c := range b.Changes {
			cmds = append(cmds, s.simple(b, c))
		}
		return cmds, nil
	case Direct:
		return s.direct(b), nil
	case Shell:
		return s.shell(b)
	default:
		return s.rsync(b)
	}
}

func (s Spec) simple(b Batch, c Change) Command {
	t := template{spec: s, initial: b.Initial, kind: "sync", mask: c.Mask, list: []string{s.absolute(c.Path)}}
	if s.Recursive && c.Deep {
		t.kind = "initialsync"
	}
	cmd := t.command("%TYPE%", "%label%", "%EVENT-MASK%", "%INCLUDE-LIST%")
	cmd.Changes = []Change{c}
	return cmd
}

// direct passes as many paths per run as fit into the arguments.
func (s Spec) direct(b Batch) (cmds []Command) {
	own := []string{"%INCLUDE-LIST%"}
	if s.Destination != "" {
		own = append(own, "%destination-dir%/")
	}
	rest := b.Changes
	for len(rest) > 0 {
		t := template{spec: s, initial: b.Initial, kind: "sync"}
		if s.Recursive && rest[0].Deep {
			t.kind = "initialsync"
		}
		var now []Change
		t.list, now, rest = fitting(rest)
		cmd := t.command(own...)
		cmd.Changes = now
		cmds = append(cmds, cmd)
	}
	return cmds
}

// fitting splits off as many changes as fit into an argument vector by name.
func fitting(cs []Change) (names []string, now, rest []Change) {
	size, n := 0, 0
	for n < len(cs) && (n == 0 || size+len(cs[n].Path) < maxArguments) {
		name := Operand(cs[n].Path)
		names = append(names, name)
		size += len(name) + 16 // and its pointer
		n++
	}
	return names, cs[:n], cs[n:]
}

// Operand is a relative path as an argument that is no option: the root is ".".
func Operand(p string) string {
	switch {
	case p == "":
		return "."
	case p[0] == '-':
		return "./" + p
	}
	return p
}

// shell writes one list, or several if the arguments name the paths, too, and these do
// not fit. With Recursive there is one run more for each new folder.
func (s Spec) shell(b Batch) (cmds []Command, err error) {
	flat := Batch{Initial: b.Initial}
	for _, c := range b.Changes {
		if !c.Deep || !s.Recursive {
			flat.Changes = append(flat.Changes, c)
			continue
		}
		t := template{spec: s, initial: true, kind: "initialsync", list: []string{s.absolute(c.Path)}, include: s.absolute(c.Path)}
		cmd := t.command("%TYPE%", "%label%", "%INCLUDE-LIST%")
		cmd.Changes = []Change{c}
		cmds = append(cmds, cmd)
	}
	t := template{spec: s, initial: b.Initial, kind: "synclist"}
	own := []string{"%TYPE%", "%label%", "%INCLUDE-LIST-PATH%"}
	named := slices.ContainsFunc(t.arguments(own), func(a string) bool { return strings.Contains(a, "%INCLUDE-LIST%") })
	for rest := flat.Changes; len(rest) > 0; {
		now := rest
		if rest = nil; named {
			t.list, now, rest = fitting(now)
		}
		text, warnings := s.synclist(now)
		if t.include, err = s.write("list", text); err != nil {
			return cmds, err
		}
		t.files = []string{t.include}
		c := t.command(own...)
		c.Warnings, c.Changes = warnings, now
		cmds = append(cmds, c)
	}
	return cmds, nil
}

// rsync composes the runs of the rsync modes: first those with --files-from, if possible, then those
// with include and exclude lists.
func (s Spec) rsync(b Batch) (cmds []Command, err error) {
	changes := b.Changes
	if s.FilesFrom && s.Style == RsyncDirect && (template{spec: s, initial: b.Initial}).plain() {
		switch {
		case b.Initial && b.Admitted != nil:
			return s.admitted(b)
		case !b.Initial:
			// A run that recurses spares nothing, and would enter a mount that it is named.
			mayRecurse := !s.HasRules && !s.OneFileSystem && len(b.Exclude)+len(s.Own) == 0
			var paths, subtrees []Change
			paths, subtrees, changes = splitByMethod(changes, mayRecurse)
			if cmds, err = s.listed(paths, subtrees); err != nil {
				return cmds, err
			}
		}
	}
	if s.HasRules && !b.Initial && s.Style == RsyncDirect && slices.Contains(template{spec: s}.arguments([]string{"%RSYNC-ARGS%"}), "%RSYNC-ARGS%") {
		var deleted []Change
		deleted, changes = splitDeleted(changes)
		// Deletions run last, so that a renamed file is never absent under both names.
		defer func() {
			if err == nil {
				var deletions []Command
				deletions, err = s.deletions(Batch{Changes: deleted, Exclude: b.Exclude})
				cmds = append(cmds, deletions...)
			}
		}()
	}
	if !s.DeleteOnly {
		if changes, err = s.trimToFolders(changes, false); err != nil {
			return cmds, err
		}
	}
	if s.Coalesce {
		changes = coalesce(coalesceWide(coalesceLinked(changes)), s.replacesFolder)
	}
	if !b.Initial { // a full pass has them already
		b.Exclude = slices.Concat(b.Exclude, s.ownWithin(changes))
	}
	for _, lines := range includes(changes, s.patternLimit(b.Initial), s.inTheWay) {
		t := template{spec: s, initial: b.Initial, kind: "rsynclist"}
		if t.include, err = s.write("list", strings.Join(lines, "\n")+"\n"); err != nil {
			return cmds, err
		}
		t.files = []string{t.include}
		t.list = []string{t.include}
		if !s.PreferInclude || len(b.Exclude) > 0 {
			exclude := ""
			if len(b.Exclude) > 0 {
				exclude = strings.Join(b.Exclude, "\n") + "\n"
			}
			if t.exclude, err = s.write("exclist", exclude); err != nil {
				return append(cmds, Command{Lists: t.files}), err
			}
			t.files = append(t.files, t.exclude)
		}
		if s.Style == RsyncShell {
			own := []string{"%TYPE%", "%label%", "%INCLUDE-LIST-PATH%"}
			if t.exclude != "" {
				own = append(own, "%EXCLUDE-LIST-PATH%")
			}
			cmds = append(cmds, t.command(own...))
		} else {
			cmds = append(cmds, t.command("%RSYNC-ARGS%", "%watch-dir%/", "%destination-dir%/"))
		}
	}
	return cmds, nil
}

// cheapPatterns is the length of an include list at which trying each pattern on each name takes rsync
// about as long as another run over ssh would.
const cheapPatterns = 3000

// patternLimit returns how many lines an include list may have. It is below Inclimit only if the number of
// runs cannot matter, as it does to a script, or with an option like --delay-updates.
func (s Spec) patternLimit(initial bool) int {
	if s.runsRsync() && (template{spec: s, initial: initial}).plain() {
		return min(s.Inclimit, cheapPatterns)
	}
	return s.Inclimit
}

// ownWithin returns patterns for the program's own paths, if the wildcards of these changes may take them in.
func (s Spec) ownWithin(cs []Change) []string {
	wild := func(c Change) bool { return c.Deep || c.children }
	switch {
	// The handlers of PreferInclude expect no exclude list, so they get none for a folder that seldom exists.
	case !s.PreferInclude && slices.ContainsFunc(cs, func(c Change) bool { return c.Path == "" && wild(c) }):
		return append([]string{Pattern(signature.Private, "")}, s.Own...)
	case slices.ContainsFunc(cs, wild):
		return s.Own
	}
	return nil
}

// deletions composes runs that only delete. Their patterns must cover the whole subtree of a deleted
// path, which may exist again and contain files that must not be copied. So paths beneath it need none.
func (s Spec) deletions(b Batch) ([]Command, error) {
	s.HasRules, s.FilesFrom, s.DeleteOnly = false, false, true
	deleted := map[string]bool{}
	for _, c := range b.Changes {
		deleted[c.Path] = c.Deleted
	}
	b.Changes = slices.DeleteFunc(slices.Clone(b.Changes), func(c Change) bool { return beneath(deleted, c.Path) })
	return s.rsync(b)
}

// inTheWay tells whether the destination may have a folder at p. rsync replaces such a folder only if
// the patterns cover its content.
func (s Spec) inTheWay(p string) bool {
	if !s.seesDestination() {
		return true
	}
	fi, err := os.Lstat(filepath.Join(s.Destination, p))
	return err == nil && fi.IsDir()
}

// replacesFolder tells whether c is a non-folder that replaces a folder at the destination.
func (s Spec) replacesFolder(c Change) bool {
	if !s.seesDestination() {
		return c.wasFolder()
	}
	return !c.Folder && !c.Deleted && s.inTheWay(c.Path)
}

// runsRsync tells whether the handler is rsync itself. A wrapper may know only the traditional arguments.
func (s Spec) runsRsync() bool { return s.Style == RsyncDirect && filepath.Base(s.Program) == "rsync" }

// seesDestination tells whether rsync is known to copy to the local folder Destination.
func (s Spec) seesDestination() bool { return !s.Remote && s.Destination != "" && s.Args == nil }

func (s Spec) absolute(p string) string {
	if p == "" {
		return s.Watch
	}
	return filepath.Join(s.Watch, p)
}

// write makes a list file that only we, and the handler's user, can read.
func (s Spec) write(kind, text string) (string, error) {
	f, err := os.CreateTemp(s.ListsDir, ".clsync-"+kind+"."+strconv.Itoa(os.Getpid())+".*")
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(text)
	if err == nil && s.Chown != nil {
		err = s.Chown(f)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

// A template becomes one argument vector.
type template struct {
	spec             Spec
	initial          bool
	kind             string
	mask             uint32
	list             []string // what a whole %INCLUDE-LIST% becomes
	include, exclude string   // files
	from             string   // the list for rsync's --files-from; then include and exclude are unused
	files            []string
}

// arguments are the configured ones, or the style's own.
func (t template) arguments(own []string) []string {
	switch {
	case t.initial && t.spec.InitialArgs != nil:
		return t.spec.InitialArgs
	case t.spec.Args != nil:
		return t.spec.Args
	}
	return own
}

// plain tells whether the configured arguments, if any, go with --files-from.
func (t template) plain() bool {
	args := t.arguments(nil)
	return args == nil || rsyncargs.Plain(args)
}

// command expands the arguments.
func (t template) command(own ...string) Command {
	c := Command{Program: t.spec.Program, Lists: t.files, Args: []string{}}
	args := t.arguments(own)
	if t.from != "" && !t.spec.subtree && t.arguments(nil) != nil {
		args = rsyncargs.Shallow(args)
	}
	if t.spec.DeleteOnly {
		args = rsyncargs.Overrule(args, deleteOnly...)
	}
	for _, a := range args {
		switch a {
		case "%INCLUDE-LIST%":
			c.Args = append(c.Args, t.list...)
		case "%RSYNC-ARGS%":
			c.Args = append(c.Args, t.rsyncArgs()...)
		case "%destination-dir%/":
			if t.spec.MustExist {
				a += "." // rsync cannot create "dir/."
			}
			fallthrough
		default:
			a, _ = Expand(a, t.value) // unknown macros were reported at the start
			c.Args = append(c.Args, a)
		}
	}
	return c
}

func (t template) value(name string) (string, bool) {
	switch name {
	case "TYPE":
		return t.kind, true
	case "EVENT-MASK":
		if t.mask == 0 {
			return "", true
		}
		return strconv.FormatUint(uint64(t.mask), 10), true
	case "INCLUDE-LIST":
		return strings.Join(t.list, " "), true
	case "INCLUDE-LIST-PATH":
		return t.include, true
	case "EXCLUDE-LIST-PATH":
		return t.exclude, true
	case "RSYNC-ARGS":
		return strings.Join(t.rsyncArgs(), " "), true
	case "PID":
		return strconv.Itoa(os.Getpid()), true
	case "label":
		return t.spec.Label, true
	case "watch-dir":
		return t.spec.Watch, true
	case "destination-dir":
		return t.spec.Destination, true
	}
	if t.spec.Value == nil {
		return "", false
	}
	return t.spec.Value(name)
}

// deleteOnly are the options for Spec.DeleteOnly. No size is within these limits, so no file is copied. Hard links are
// off because rsync waits for ever for one that it has skipped. With --ignore-existing instead, a symlink at the
// destination would stay where the source has a folder, and rsync before 3.5.0 would delete what it leads to.
var deleteOnly = []string{"--existing", "--min-size=1", "--max-size=0", "--no-hard-links"}

// ioTimeout is rsync's --timeout in seconds, for Spec.Retried.
const ioTimeout = "600"

// rsyncArgs are rsync's own arguments, without the folders.
func (t template) rsyncArgs() []string {
	args := []string{"-aH"}
	if t.from != "" {
		args = append(args, "--force", "--delete-missing-args")
		if t.spec.subtree {
			args = append(args, "--recursive", "--delete")
		}
	} else if t.spec.Aside == "" || t.spec.Mirror || !t.initial {
		args = append(args, "--delete")
	} else {
		args = append(args, "--force") // a folder in the way is put aside like anything else that is overwritten
	}
	if t.spec.runsRsync() && !t.initial && !t.spec.DeleteOnly && (t.from == "" || t.spec.subtree) {
		// Otherwise rsync waits for ever if the first name of a changed file with several hard links vanishes.
		// A full pass does without: with all listed at its start, far more would vanish before its turn.
		args = append(args, "--no-inc-recursive")
	}
	if !t.initial || t.spec.Nanoseconds {
		args = append(args, t.exactTimes())
	}
	if t.spec.Aside != "" {
		args = append(args, "--backup", "--backup-dir="+t.spec.Aside)
	}
	if t.spec.OneFileSystem {
		args = append(args, "--one-file-system")
	}
	if t.spec.Retried {
		args = append(args, "--timeout="+ioTimeout)
	}
	if t.from != "" {
		if t.spec.Aside == "" { // --confine-root would also confine the backup folder
			args = append(args, "--confine-root="+t.spec.Watch)
		}
		return append(args, "--from0", "--files-from="+t.from)
	}
	if t.exclude != "" {
		args = append(args, "--exclude-from", t.exclude)
	}
	return append(args, "--include-from", t.include, "--exclude=*")
}

// exactTimes is the option that compares nanoseconds. Without it rsync would skip a second edit of the same
// size within a second. rsync passes it on as "-@-1", which rrsync refuses, so the other end is given the
// long form. That would come last there, and overrule a window of the user's.
func (t template) exactTimes() string {
	const option = "--modify-window=-1"
	window := func(o rsyncargs.Option) bool { return o.Name == "modify-window" || o.Name == "@" }
	if t.spec.Remote && t.spec.runsRsync() && !slices.ContainsFunc(rsyncargs.Options(t.arguments(nil)), window) {
		return "--remote-option=" + option
	}
	return option
}
