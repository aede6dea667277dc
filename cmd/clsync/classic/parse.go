package classic

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/clsync/clsync/cmd/clsync/classic/getopt"
	"github.com/clsync/clsync/node/classic"
	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/keyfile"
)

// A Request is what a command line and its configuration file ask for.
type Request struct {
	Config        *classic.Config
	Help, Version bool
	Quiet         bool // print nothing, not even errors
	// Notes are one-line messages about options that are accepted but have no effect.
	Notes []string
}

// values are what was given for each option, by its long name.
type values map[string][]string

// Parse reads a command line, and the configuration file that counts for it. With an
// error the request has the notes that were made before it.
func Parse(args []string) (*Request, error) {
	given, operands, err := read(args)
	if err != nil {
		return &Request{}, err
	}
	return build(given, operands, draft{stray: stray(args)})
}

// Rebuild parses args again for a custom signal. The named block overrides both the configuration and
// the command line, except for options that cannot change at run time. dir is the folder in which the
// program was started.
func Rebuild(args []string, dir, block string) (*classic.Config, error) {
	given, operands, err := read(args)
	if err != nil {
		return nil, err
	}
	r, err := build(given, operands, draft{dir: dir, block: block, stray: stray(args)})
	if err != nil {
		return nil, err
	}
	return r.Config, nil
}

// read splits a command line into values and what follows "--".
func read(args []string) (values, []string, error) {
	_, posix := os.LookupEnv("POSIXLY_CORRECT")
	found, operands, err := getopt.Parse(getoptTable(), args, posix)
	if err != nil {
		hint := ""
		var e *getopt.Error
		if errors.As(err, &e) && e.Kind == getopt.ErrUnknown && strings.HasPrefix(e.Option, "--") {
			hint = didYouMean(strings.TrimPrefix(e.Option, "--"), "--")
		}
		return nil, nil, wrong(codeUsage, "%v%s; see: clsync --help", err, hint)
	}
	given := values{}
	for _, f := range found {
		o := &Options[f.ID]
		given.add(o, f.Value, f.Set)
	}
	return given, operands, nil
}

// add records one occurrence of an option. A switch without a value is on; each --debug without a
// value raises the level.
func (v values) add(o *Option, value string, set bool) {
	if !set {
		value = cmp.Or(o.Bare, "1")
		if before := v[o.Long]; o.Long == "debug" && len(before) > 0 {
			if n, err := strconv.Atoi(before[0]); err == nil {
				value = strconv.Itoa(n + 1)
			}
		}
	}
	if !o.Repeat {
		v[o.Long] = nil
	}
	v[o.Long] = append(v[o.Long], value)
}

// last returns an option's last value, or otherwise if it was not given.
func (v values) last(name, otherwise string) string {
	if vs := v[name]; len(vs) > 0 {
		return vs[len(vs)-1]
	}
	return otherwise
}

// on tells whether a switch is on.
func (v values) on(name string) bool {
	n, err := number(v.last(name, ""))
	return err == nil && n != 0
}

// defaults returns the configuration before any option is applied.
func defaults() draft {
	return draft{
		Label: "nolabel", Threading: classic.Off, Output: classic.Stderr, Verbose: 3,
		Collect: 30 * time.Second, CollectBig: 1800 * time.Second, Gap: 30 * time.Second, Big: 134217728,
		Retries: 1, Timeout: 86400 * time.Second, Inclimit: 20000, SocketMode: 0o600,
		UID: -1, GID: -1, HandlerUID: -1, HandlerGID: -1, DumpDir: "/tmp/clsync-dump-%label%",
	}
}

// build merges the command line over the configuration file. at gives the working folder, and a block
// that overrides both.
func build(given values, operands []string, at draft) (*Request, error) {
	r := &Request{}
	d := defaults()
	d.dir, d.stray = at.dir, at.stray
	if given["help"] != nil || given["version"] != nil {
		r.Help, r.Version = given["help"] != nil, given["help"] == nil
		return r, nil
	}
	r.Quiet = given.on("quiet")
	all, arguments, err := r.withFile(given, at)
	if err != nil {
		return r, err
	}
	r.Quiet = all.on("quiet")
	d.Args, d.InitialArgs = handlerArgs(arguments["--"]), handlerArgs(arguments["---"])
	if len(operands) > 0 {
		args, initial := splitOperands(operands)
		if args != nil {
			d.Args = args
		}
		d.InitialArgs = initial
	}
	if err := r.expand(all, &d); err != nil {
		return r, err
	}
	if err := r.apply(all, &d); err != nil {
		return r, err
	}
	if err := check(&d, all); err != nil {
		return r, err
	}
	for _, n := range d.notes {
		r.note("%s", n)
	}
	r.noteIneffective(&d.Config, all)
	for _, o := range shadowedFilters(d.Args) {
		r.note("%s has no effect there: rsync goes by the first rule that matches; put it before %%RSYNC-ARGS%%, and -C as --filter=:C --filter=-C", o)
	}
	r.Config = &d.Config
	return r, nil
}

// splitOperands separates the handler's arguments from those of the initial sync.
func splitOperands(operands []string) (args, initial []string) {
	args = operands
	if i := slices.Index(operands, "---"); i >= 0 {
		args, initial = operands[:i], operands[i+1:]
		initial = handlerArgs(initial)
	}
	return handlerArgs(args), initial
}

// handlerArgs normalises custom arguments. An empty list, as from a script that ends in "-- $EXTRA",
// becomes nil: the mode's defaults. A single "" means no arguments at all.
func handlerArgs(args []string) []string {
	switch {
	case len(args) == 0:
		return nil
	case len(args) == 1 && args[0] == "":
		return []string{}
	}
	return args
}

// noFile is the name that says that there is no configuration file.
const noFile = "/NULL/"

// withFile adds what the configuration file says to what was given.
func (r *Request) withFile(given values, at draft) (all values, arguments map[string][]string, err error) {
	all, arguments = values{}, map[string][]string{}
	maps.Copy(all, given)
	named := given.last("config-file", "")
	if named != "" && named != noFile {
		if named, err = at.abs(named); err != nil {
			return nil, nil, err
		}
	}
	file, name, err := loadFile(named)
	switch {
	case err != nil:
		return nil, nil, err
	case file == nil && at.block != "":
		return nil, nil, wrong(codeUsage, "there is no configuration file with a block [%s]", at.block)
	case file == nil:
		for _, o := range []string{"config-block", keyfile.Inherits} {
			if given[o] != nil {
				r.note("--%s has no effect: there is no configuration file", o)
			}
		}
		return all, arguments, nil
	}
	settings, err := r.settings(file, name, given)
	usual := len(settings)
	if err == nil && at.block != "" {
		var over []keyfile.Setting
		over, err = file.Settings(at.block, "")
		settings = append(settings, over...)
	}
	if err != nil {
		return nil, nil, wrong(codeUsage, "%s: %v", name, err)
	}
	for n, s := range settings {
		switch s.Key {
		case "--", "---":
			words, err := keyfile.Words(s.Value)
			if err != nil {
				return nil, nil, wrong(codeUsage, "%s:%d: %v", name, s.Line, err)
			}
			arguments[s.Key] = append([]string{}, words...)
			continue
		}
		i := optionNamed(s.Key)
		if i < 0 {
			r.Notes = append(r.Notes, fmt.Sprintf("%s:%d: no such option: %s; ignored%s", name, s.Line, s.Key, didYouMean(s.Key, "")))
			continue
		}
		s.Key = Options[i].Long
		// A signal's block overrides the command line, or it would change nothing.
		if given[s.Key] == nil || n >= usual && !classic.Fixed(s.Key) {
			all[s.Key] = []string{s.Value}
		}
	}
	return all, arguments, nil
}

// settings returns the block that the command line names. An absent block counts as empty.
func (r *Request) settings(file *keyfile.File, name string, given values) ([]keyfile.Setting, error) {
	block, inherits := given.last("config-block", "default"), given.last(keyfile.Inherits, "")
	if file.Has(block) {
		return file.Settings(block, inherits)
	}
	if given["config-block"] != nil {
		r.note("%s has no block [%s], which is taken for an empty one; it has: %s", name, block, strings.Join(file.Blocks(), ", "))
	}
	if inherits == "" {
		return nil, nil
	}
	return file.Settings(inherits, "")
}

// Configured tells whether a default configuration file has a block [default]. It is also true for an
// unreadable file, so that Parse reports the error.
func Configured() bool {
	file, _, err := loadFile("")
	return err != nil || file != nil && file.Has("default")
}

// loadFile reads the file that was named, or the first of the usual ones.
func loadFile(named string) (*keyfile.File, string, error) {
	if named == noFile {
		return nil, "", nil
	}
	if named != "" {
		f, err := keyfile.Load(named)
		if err != nil {
			return nil, "", &Wrong{255, err.Error()}
		}
		return f, named, nil
	}
	usual := []string{"/etc/clsync/clsync.conf", "/etc/clsync.conf", "/usr/local/etc/clsync/clsync.conf", "/usr/local/etc/clsync.conf"}
	if home := os.Getenv("HOME"); home != "" {
		usual = append([]string{filepath.Join(home, ".clsync.conf")}, usual...)
	}
	for _, name := range usual {
		f, err := keyfile.Load(name)
		switch {
		case err == nil:
			return f, name, nil
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		default: // half a configuration is worse than none
			return nil, "", &Wrong{255, err.Error()}
		}
	}
	return nil, "", nil
}

// expand expands macros in option values. A macro such as %label% gets the option's final value,
// wherever that was set.
func (r *Request) expand(all values, d *draft) error {
	d.Values = map[string]string{}
	busy := map[string]bool{}
	var value func(name string) (string, bool)
	value = func(name string) (string, bool) {
		if name == "PID" {
			return strconv.Itoa(os.Getpid()), true
		}
		if v, ok := d.Values[name]; ok {
			return v, true
		}
		i := slices.IndexFunc(Options, func(o Option) bool { return o.Long == name })
		if i < 0 {
			return "", false
		}
		if busy[name] {
			r.note("the macro %%%s%% is in its own value; it is empty there", name)
			return "", true
		}
		busy[name] = true
		defer delete(busy, name)
		vs, ok := all[name]
		if !ok {
			switch name {
			case "label":
				return d.Label, true
			case "dump-dir":
				vs = []string{d.DumpDir}
			default:
				r.note("the macro %%%s%% is empty: --%s is not given", name, name)
				return "", true
			}
		}
		out := make([]string, len(vs))
		for i, v := range vs {
			var unknown []string
			out[i], unknown = handler.Expand(v, value)
			for _, u := range unknown {
				r.note("%%%s%% in --%s is no macro; it stays as it is", u, name)
			}
		}
		all[name] = out
		d.Values[name] = strings.Join(out, ",")
		return d.Values[name], true
	}
	for i := range Options {
		if _, ok := all[Options[i].Long]; ok {
			value(Options[i].Long)
		}
	}
	d.DumpDir, _ = value("dump-dir")
	atRun := []string{"TYPE", "EVENT-MASK", "INCLUDE-LIST", "INCLUDE-LIST-PATH", "EXCLUDE-LIST-PATH", "RSYNC-ARGS"}
	for _, a := range append(slices.Clone(d.Args), d.InitialArgs...) {
		_, unknown := handler.Expand(a, func(name string) (string, bool) {
			if slices.Contains(atRun, name) {
				return "", true
			}
			v, ok := value(name)
			if ok && name != "PID" {
				d.Values[name] = v
			}
			return v, ok
		})
		for _, u := range unknown {
			r.note("%%%s%% in an argument of the handler is no macro; it stays as it is", u)
		}
	}
	return nil
}

func (r *Request) note(format string, args ...any) {
	if n := fmt.Sprintf(format, args...); !slices.Contains(r.Notes, n) {
		r.Notes = append(r.Notes, n)
	}
}

// apply sets the given options in d. It reports a refused option first, as the most useful error.
func (r *Request) apply(all values, d *draft) error {
	for i := range Options {
		o := &Options[i]
		if vs := all[o.Long]; vs != nil && o.Fate == Refused && !o.off(vs[len(vs)-1]) {
			return wrong(codeUsage, "--%s is not supported: %s", o.Long, o.Why)
		}
	}
	for i := range Options {
		o := &Options[i]
		vs := all[o.Long]
		if vs != nil && o.Fate == Ignored {
			r.note("--%s has no effect: %s", o.Long, o.Why)
		}
		if vs == nil || o.Fate != Honoured {
			continue
		}
		for _, v := range vs {
			if err := o.set(d, v); err != nil {
				if w, ok := errors.AsType[*Wrong](err); ok {
					return wrong(w.Code, "--%s: %s", o.Long, w.Msg)
				}
				return fmt.Errorf("--%s: %w", o.Long, err)
			}
		}
	}
	return nil
}
