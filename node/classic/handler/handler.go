// Package handler runs the sync handlers of the classic program, and builds their arguments and list files.
//
// Names come from whoever may write in the watched folder, and a handler often runs as root. So no
// name can be taken for an option, is expanded as a macro, or adds a line to a list.
package handler

import (
	"cmp"
	"os"
	"slices"
)

// The bits of a Change's mask are those of inotify, as handlers have always got them.
const (
	Modify     = 0x2
	Attrib     = 0x4
	CloseWrite = 0x8
	Create     = 0x100
	Delete     = 0x200
	Folder     = 0x40000000 // with Create and Delete
)

// A Change is one path to sync.
type Change struct {
	Path    string // relative to the watched folder; "" is the folder itself
	Mask    uint32
	Folder  bool
	Deleted bool
	Deep    bool // a folder with everything beneath it
	Linked  bool // a file with several hard links

	children bool // a folder with its direct children
}

// wasFolder tells whether c has taken the name of a folder. For rsync, the mask keeps the bit Folder then.
func (c Change) wasFolder() bool { return !c.Folder && !c.Deleted && c.Mask&Folder != 0 }

// A Batch is synced by one run of the handler, or by several if it is too large.
type Batch struct {
	Initial bool
	Changes []Change // sorted by path, no path twice
	// Exclude are rsync patterns of the ignored paths.
	Exclude []string
	// SourceOnly are those of them that name a file which the destination is known to lack.
	SourceOnly map[string]bool
	// Admitted, if not nil, are the only paths that may be copied. Exclude covers only known paths, so
	// it would let through an ignored file that appears during the run.
	Admitted []Change
}

// Whole tells whether the batch covers the whole watched folder.
func (b Batch) Whole() bool {
	return len(b.Changes) == 1 && b.Changes[0].Path == "" && b.Changes[0].Deep
}

// Sort puts changes in order and joins those of one path. What lies beneath a deep
// change is dropped.
func Sort(cs []Change) []Change {
	slices.SortFunc(cs, func(a, b Change) int { return cmp.Compare(a.Path, b.Path) })
	out := cs[:0]
	for _, c := range cs {
		if n := len(out); n > 0 && out[n-1].Path == c.Path {
			last := &out[n-1]
			last.Mask |= c.Mask
			last.Deep, last.children, last.Linked = last.Deep || c.Deep, last.children || c.children, last.Linked || c.Linked
			last.Folder, last.Deleted = c.Folder, c.Deleted
			continue
		}
		out = append(out, c)
	}
	deep := map[string]bool{}
	for _, c := range out {
		if c.Deep {
			deep[c.Path] = true
		}
	}
	if len(deep) == 0 {
		return out
	}
	return slices.DeleteFunc(out, func(c Change) bool { return beneath(deep, c.Path) })
}

func beneath(deep map[string]bool, p string) bool {
	for p != "" {
		p = parent(p)
		if deep[p] {
			return true
		}
	}
	return false
}

// A Style says how changes are passed to a handler.
type Style int

// The styles are the modes of the classic program.
const (
	Simple Style = iota
	Direct
	Shell
	RsyncShell
	RsyncDirect
)

// A Spec is the part of the configuration that shapes a handler's commands.
type Spec struct {
	Style       Style
	Program     string
	Args        []string // nil: the style's own
	InitialArgs []string // nil: as Args
	Label       string
	Watch       string // absolute
	Destination string

	ListsDir      string
	Inclimit      int
	PreferInclude bool
	Recursive     bool // a new folder is one "initialsync"
	Simplify      bool // lists hold paths only
	Nul           bool // list lines end in NUL
	OneFileSystem bool
	// FilesFrom means that the program is rsync 3.5.0 or later, which can take --files-from without
	// following a symlink out of the watched folder.
	FilesFrom bool
	// DeleteOnly has rsync delete what is not in the watched folder, and copy no file. A name that both sides
	// have may still become the folder or symlink that it is in the source.
	DeleteOnly bool
	// Coalesce allows one wildcard in place of many names of a folder. That is faster, because rsync
	// tries every pattern on every name.
	Coalesce bool
	// Own are rsync patterns of the program's own paths in the watched folder.
	Own []string
	// Itemized means that a new folder is never one deep change, but one change for each path in it.
	Itemized bool
	// HasRules means that a rules file may exclude paths.
	HasRules bool
	// Aside is a folder to which rsync moves what it would overwrite or delete; then
	// a full pass deletes nothing, unless it is to be a Mirror. "": none.
	Aside  string
	Mirror bool
	Remote bool // Destination is on another machine
	// Nanoseconds makes a full pass compare mtimes exactly, as every later run does. Without it the
	// arguments are those of clsync 0.4.5, for programs that know no others.
	Nanoseconds bool
	// MustExist makes rsync fail instead of creating Destination.
	MustExist bool

	// Retried means that a failed run is repeated. rsync then gets a timeout, because a target that
	// rebooted may never answer on the old connection.
	Retried bool

	// Chown gives a list file to the handler's user; nil: the file stays ours.
	Chown func(*os.File) error

	// Value gives the value of an option for a macro like %label%.
	Value func(option string) (string, bool)

	subtree bool // a folder in --files-from stands for all in it
}
