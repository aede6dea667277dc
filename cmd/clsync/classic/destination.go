package classic

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/clsync/clsync/node/classic"
	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rsyncargs"
)

// checkDestination normalises and validates the destination.
func checkDestination(d *draft) (err error) {
	c := &d.Config
	switch {
	case c.Destination == "" && c.Mode == classic.RsyncDirect && c.Args == nil:
		return wrong(codeUsage, "mode rsyncdirect has nowhere to send to: give --destination-dir (-D), or the handler's arguments after --")
	case c.Destination == "":
		return nil
	case isRemote(c.Destination):
		c.Remote = true
		if strings.HasSuffix(c.Destination, ":") { // "host:" is the home folder, but with the slash that we append it would be the root
			c.Destination += "."
		}
		return checkTarget(c, c.Destination)
	}
	if c.Destination, err = d.abs(c.Destination); err != nil {
		return pathError("destination-dir", err)
	}
	if err := checkTarget(c, c.Destination); err != nil {
		return err
	}
	fi, err := os.Stat(c.Destination)
	if err != nil {
		return pathError("destination-dir", err)
	}
	if !fi.IsDir() && c.Mode.Rsync() {
		return pathError("destination-dir", &os.PathError{Op: "send to", Path: c.Destination, Err: syscall.ENOTDIR})
	}
	return nil
}

// checkArguments validates the options and the destination in custom handler arguments. Without -D,
// "%destination-dir%/" would expand to "/", and rsync would delete everything there.
func checkArguments(d *draft, _ values) error {
	c := &d.Config
	for _, args := range [][]string{c.Args, c.InitialArgs} {
		nowhere := false
		rsync := c.Mode == classic.RsyncDirect || filepath.Base(c.Handler) == "rsync"
		value := func(name string) (string, bool) {
			switch name {
			case "destination-dir":
				nowhere = nowhere || c.Destination == ""
				return c.Destination, true
			case "watch-dir":
				return c.Watch, true
			case "RSYNC-ARGS":
				rsync = true
			}
			v, ok := c.Values[name]
			return v, ok
		}
		for _, a := range args {
			handler.Expand(a, value)
		}
		if nowhere {
			return wrong(codeUsage, "the handler's arguments have %%destination-dir%% in them, and there is none: give --destination-dir (-D)")
		}
		if rsync {
			if err := checkOptions(c, args); err != nil {
				return err
			}
		}
		if places := rsyncargs.Operands(args); rsync && len(places) > 1 {
			to, _ := handler.Expand(places[len(places)-1], value)
			if err := checkTarget(c, to); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkTarget refuses a destination where --delete would destroy a machine's root or the source.
func checkTarget(c *classic.Config, to string) error {
	if isRemote(to) {
		host, path, absolute := strings.Cut(to, "/") // host:/path, not host::module/ or rsync://host/module
		shell := strings.HasSuffix(host, ":") && !strings.HasSuffix(host, "::") && !strings.HasPrefix(to, "rsync://")
		if absolute && shell && filepath.Clean("/"+path) == "/" {
			return wrong(codeUsage, "the destination %s is the whole machine: what is not in the watched folder would be deleted there", to)
		}
		return nil
	}
	if to == "" {
		return wrong(codeUsage, "the destination is empty")
	}
	if !filepath.IsAbs(to) {
		to = filepath.Join(c.Watch, to) // where handlers run
	}
	real, err := filepath.EvalSymlinks(to)
	if err != nil {
		real = filepath.Clean(to)
	}
	root, err := os.Stat("/")
	if err != nil {
		return pathError("destination-dir", err)
	}
	fi, err := os.Stat(real)
	switch {
	case real == "/", err == nil && os.SameFile(fi, root):
		return wrong(codeUsage, "the destination %s is the whole machine: what is not in the watched folder would be deleted there", to)
	case c.Mode == classic.RsyncDirect && strings.HasPrefix(c.Watch, real+"/"):
		return wrong(codeUsage, "the watched folder %s lies in the destination %s, and would be deleted there", c.Watch, to)
	}
	return nil
}

// isRemote tells whether a destination is on another machine, as rsync sees it: a
// colon before any slash.
func isRemote(dest string) bool {
	colon := strings.IndexByte(dest, ':')
	slash := strings.IndexByte(dest, '/')
	return colon > 0 && (slash < 0 || colon < slash)
}
