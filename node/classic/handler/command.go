package handler

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/clsync/clsync/node/classic/rsyncargs"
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
