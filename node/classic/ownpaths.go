package classic

import (
	"path/filepath"
	"strings"

	"github.com/clsync/clsync/node/classic/handler"
)

// ownPaths are the program's own files inside the watched folder, which are ignored: the list files
// (each run would trigger the next), the destination (it would be copied into itself), and the
// temporary names of the status file.
type ownPaths struct {
	status string // relative prefix of the status file's temporary names; "" if outside
	lists  bool   // the list files are inside
	dir    string // their folder, relative
	made   bool   // we created that folder, so it contains nothing else
	copy   string // the destination, relative; "": it lies elsewhere
}

func (p *Program) own(c *Config) (o ownPaths) {
	o.dir, o.lists = inside(c.Watch, p.lists)
	o.made = p.listsMade
	if c.StatusFile != "" {
		if dir, in := inside(c.Watch, filepath.Dir(c.StatusFile)); in {
			o.status = under(dir, "."+filepath.Base(c.StatusFile))
		}
	}
	if !c.Remote && c.Destination != "" {
		o.copy, _ = inside(c.Watch, c.Destination)
	}
	if o.copy != "" {
		p.log.Info("the destination lies in the watched folder; it is left out", "path", c.Destination)
	}
	return o
}

// inside tells whether dir is watch or lies in it, and where.
func inside(watch, dir string) (rel string, in bool) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return "", false
	}
	rel, err = filepath.Rel(watch, dir)
	switch {
	case err != nil, rel == "..", strings.HasPrefix(rel, "../"):
		return "", false
	case rel == ".":
		return "", true
	}
	return rel, true
}

func (o ownPaths) none() bool { return !o.lists && o.copy == "" && o.status == "" }

func (o ownPaths) has(path string) bool {
	switch {
	case path == "":
		return false
	case o.copy != "" && within(path, o.copy):
		return true
	case o.status != "" && strings.HasPrefix(path, o.status) && digits(path[len(o.status):]):
		return true
	case !o.lists:
		return false
	case o.made && within(path, o.dir):
		return true
	}
	dir, name := split(path)
	return dir == o.dir && strings.HasPrefix(name, listPrefix)
}

func digits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// within tells whether path is dir or lies in it.
func within(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

// patterns returns rsync's exclude patterns for these paths.
func (o ownPaths) patterns() (ps []string) {
	if o.copy != "" {
		ps = append(ps, handler.Pattern(o.copy, ""))
	}
	if o.status != "" {
		ps = append(ps, handler.Pattern(o.status, "[0-9]*"))
	}
	switch {
	case !o.lists:
		return ps
	case o.made:
		return append(ps, handler.Pattern(o.dir, ""))
	}
	return append(ps, handler.Pattern(under(o.dir, listPrefix), "*"))
}
