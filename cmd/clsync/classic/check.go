package classic

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/clsync/clsync/node/classic"
	"github.com/clsync/clsync/node/classic/rsyncargs"
	"github.com/clsync/clsync/node/classic/sent"
)

// check completes and validates the configuration. It returns the first error.
func check(d *draft, all values) error {
	c := &d.Config
	if c.Watch == "" {
		return wrong(codeValue, "no folder to watch: give --watch-dir (-W)")
	}
	if c.Mode == "" {
		return wrong(codeUsage, "no mode: give --mode (-M), one of %s", join(classic.Modes))
	}
	for _, step := range []func(*draft, values) error{checkConflicts, checkPaths, checkHandler, checkWords, checkArguments, checkHooks, checkSignature} {
		if err := step(d, all); err != nil {
			return err
		}
	}
	return nil
}

// checkConflicts refuses options that contradict each other.
func checkConflicts(d *draft, all values) error {
	c := &d.Config
	single := ""
	for _, o := range []struct {
		given bool
		name  string
	}{{c.OnlyInitial, "only-initialsync"}, {c.ExitOnNoEvents, "exit-on-no-events"}, {c.MaxIterations > 0, "max-iterations"}, {c.PreExitHook != "", "pre-exit-hook"}} {
		if o.given && single == "" {
			single = o.name
		}
	}
	socket := c.Socket == ""
	for _, x := range []struct {
		both bool
		a, b string
	}{
		{c.SkipInitial && c.ExitOnNoEvents, "skip-initialsync", "exit-on-no-events"},
		{c.OnlyInitial && c.ExitOnNoEvents, "only-initialsync", "exit-on-no-events"},
		{c.SkipInitial && c.OnlyInitial, "skip-initialsync", "only-initialsync"},
		{c.FullInitial && c.SkipInitial, "full-initialsync", "skip-initialsync"},
		{c.Threading != classic.Off && single != "", "threading", single},
		{c.RecursiveSync && c.Mode.Rsync(), "have-recursive-sync", "the rsync modes"},
		{c.SimplifyLists && c.Mode.Rsync(), "synclist-simplify", "the rsync modes"},
		{c.NulLists && c.Mode != classic.Shell, "nul-lists", "any mode but shell"},
		{c.StandbyFile != "" && c.Mode == classic.Simple, "standby-file", "mode simple"},
		{c.ExcludeMounts && !c.Mode.Rsync(), "exclude-mount-points", "modes that do not use rsync"},
		{c.Signature != "" && all["cancel-syscalls"] != nil, "modification-signature", "cancel-syscalls"},
		{c.UID >= 0 && c.HandlerUID > 0 && c.UID != os.Geteuid() && c.HandlerUID != c.UID && (c.Mode.Rsync() || c.Mode == classic.Shell), "uid",
			"a third user as --sync-handler-uid, who could not read the lists,"},
	} {
		if x.both {
			return wrong(codeUsage, "--%s and %s do not go together", x.a, dashed(x.b))
		}
	}
	for _, o := range []string{"socket-own", "socket-mod"} {
		if socket && all[o] != nil {
			return wrong(codeUsage, "--%s needs --socket", o)
		}
	}
	if c.SimplifyLists && c.ListsDir == "" {
		return wrong(codeUsage, "--synclist-simplify needs --lists-dir")
	}
	return nil
}

// dashed puts "--" before an option's name, and leaves a phrase alone.
func dashed(s string) string {
	if strings.Contains(s, " ") {
		return s
	}
	return "--" + s
}

// checkPaths makes all paths absolute, because the working folder changes later.
func checkPaths(d *draft, _ values) error {
	c := &d.Config
	watch, err := d.abs(c.Watch)
	if err == nil {
		watch, err = filepath.EvalSymlinks(watch)
	}
	if err != nil {
		return pathError("watch-dir", err)
	}
	if fi, err := os.Stat(watch); err != nil {
		return pathError("watch-dir", err)
	} else if !fi.IsDir() {
		return pathError("watch-dir", &os.PathError{Op: "watch", Path: watch, Err: syscall.ENOTDIR})
	}
	c.Watch = watch
	for _, p := range []*string{&c.RulesFile, &c.ListsDir, &c.StatusFile, &c.PidFile, &c.StandbyFile, &c.DumpDir, &c.Socket} {
		if *p != "" {
			if *p, err = d.abs(*p); err != nil {
				return pathError("path", err)
			}
		}
	}
	return checkDestination(d)
}

// pathError wraps an error about an option's path. Its exit code is the errno.
func pathError(option string, err error) error {
	code := codeUsage
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		code = int(errno)
	}
	var path *os.PathError
	if !errors.As(err, &path) {
		return wrong(code, "--%s: %v", option, err)
	}
	hint := ""
	switch p := path.Path; {
	case strings.TrimRight(p, " \t\r") != p:
		hint = "; the blank at its end is a part of it"
	case strings.HasSuffix(p, `"`), strings.HasSuffix(p, "'"):
		hint = "; the quotes are a part of it: write it without them"
	}
	return wrong(code, "--%s: %s %q: %v%s", option, path.Op, path.Path, path.Err, hint)
}

// checkHandler fills in the mode's default handler and resolves a relative path.
func checkHandler(d *draft, _ values) error {
	c := &d.Config
	if c.Handler == "" {
		switch c.Mode {
		case classic.RsyncDirect:
			c.Handler = "rsync"
		case classic.Direct:
			c.Handler = "cp"
		default:
			return wrong(codeUsage, "mode %s has no handler of its own: give --sync-handler (-S)", c.Mode)
		}
	}
	if !strings.Contains(c.Handler, "/") || filepath.IsAbs(c.Handler) {
		return nil // looked up when it is run
	}
	// Try the working folder first, then the watched folder as older releases did.
	here, err := d.abs(c.Handler)
	if err != nil {
		return pathError("sync-handler", err)
	}
	if _, err := os.Stat(here); err != nil {
		here = filepath.Join(c.Watch, c.Handler)
	}
	c.Handler = here
	return nil
}

// checkHooks refuses a hook that could not be run when its time comes.
func checkHooks(d *draft, _ values) error {
	for _, h := range []struct {
		name string
		path *string
	}{{"pre-exit-hook", &d.PreExitHook}, {"exit-hook", &d.ExitHook}} {
		if *h.path == "" {
			continue
		}
		abs := *h.path
		var err error
		if strings.Contains(abs, "/") {
			abs, err = d.abs(abs)
		}
		if err == nil {
			abs, err = exec.LookPath(abs)
		}
		if err == nil {
			abs, err = d.abs(abs)
		}
		if err != nil {
			return &Wrong{int(syscall.ENOENT), fmt.Sprintf("--%s: %s cannot be run: %v", h.name, *h.path, err)}
		}
		*h.path = abs
	}
	return nil
}

// checkWords refuses stray operands for rsync and cp; other handlers may expect them. It also requires
// a source and a destination in rsync's arguments.
func checkWords(d *draft, _ values) error {
	c := &d.Config
	name := filepath.Base(c.Handler)
	if name == "rsync" || c.Mode == classic.Direct && name == "cp" {
		if len(d.stray) > 0 && !slices.ContainsFunc(d.stray, func(w string) bool { return strings.Contains(w, "%") }) {
			return wrong(codeUsage, "what is %q? The destination is -D, and arguments for %s come after --", d.stray[0], name)
		}
	}
	if name != "rsync" || c.Mode != classic.RsyncDirect {
		return nil
	}
	for _, args := range [][]string{c.Args, c.InitialArgs} {
		if places := rsyncargs.Operands(args); len(args) > 0 && len(places) < 2 {
			return wrong(codeUsage, "the arguments for rsync name %d folders, and it wants a source and a destination: end them with %%watch-dir%%/ %%destination-dir%%/, or give -D and no arguments", len(places))
		}
	}
	return nil
}

// checkSignature validates --modification-signature, with a hint if a shell has expanded "*".
func checkSignature(d *draft, _ values) error {
	_, err := sent.ParseFields(d.Signature)
	if err == nil || d.Signature == "" {
		return nil
	}
	hint := ""
	if file, absErr := d.abs(d.Signature); absErr == nil {
		if _, statErr := os.Lstat(file); statErr == nil {
			hint = "; in a shell write '*'"
		}
	}
	return wrong(codeUsage, "--modification-signature: %v%s", err, hint)
}
