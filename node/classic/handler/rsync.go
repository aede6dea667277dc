package handler

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/clsync/clsync/node/classic/rsyncargs"
	"github.com/clsync/clsync/signature"
)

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
