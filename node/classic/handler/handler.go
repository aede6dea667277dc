// Package handler tells a sync handler what changed: the programs that the classic
// mode runs, their argument vectors and list files.
//
// Names come from whoever may write in the watched folder. A handler often runs as
// root, so none of its arguments is ever a name that it would take for an option,
// no name is expanded as a macro, and no list says more lines than were meant.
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

// A Change is one path to be handed over.
type Change struct {
	Path   string // relative to the watched folder; "" is the folder itself
	Mask   uint32
	Folder bool
	Gone   bool
	Deep   bool // a folder with everything beneath it
	Linked bool // a file that has other names

	crowd bool // a folder with all names in it
}

// A Batch is handed over by one run, or by a few if it is too much for one.
type Batch struct {
	Initial bool
	Changes []Change // sorted by path, no path twice
	// Exclude are rsync patterns of what must be left out.
	Exclude []string
	// Admitted are all paths there are to be copied, where others may come up that
	// must not be: patterns name only those that are known. nil: it does not matter.
	Admitted []Change
}

// Whole tells whether the batch is everything there is.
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
			last.Deep, last.crowd, last.Linked = last.Deep || c.Deep, last.crowd || c.crowd, last.Linked || c.Linked
			last.Folder, last.Gone = c.Folder, c.Gone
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

// A Style says how a handler is told.
type Style int

// The styles are the modes of the classic program.
const (
	Simple Style = iota
	Direct
	Shell
	RsyncShell
	RsyncDirect
)

// A Spec is what of a configuration a handler sees.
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
	// Listed says that the program is an rsync that can be told of paths one by one
	// and follows no link out of the watched folder on the way: 3.5.0 or later.
	Listed bool
	// DeleteOnly has rsync delete what is not in the watched folder, and copy nothing.
	DeleteOnly bool
	// Loose lets an rsync list name a folder's content where it would name much of it
	// one by one: rsync tries every line on every name.
	Loose bool
	// Ruled says that not all that may come up in the watched folder is to be copied.
	Ruled bool
	// Aside is a folder to which rsync moves what it would overwrite or delete; then
	// a full pass deletes nothing, unless it is to be a Mirror. "": none.
	Aside  string
	Mirror bool
	Remote bool // Destination is not here to be looked at
	// Nanoseconds has a full pass compare them, too, as every later run does. Without it
	// the arguments are those of clsync 0.4.5, for programs that know no others.
	Nanoseconds bool
	// Standing has rsync fail where Destination is missing, and not make it anew.
	Standing bool

	// Outlived says that a run that fails is done again. Then rsync gives up a target that
	// says nothing any more: one that rebooted may not know of the connection.
	Outlived bool

	// Own gives a list file to whom the handler runs as; nil: it stays ours.
	Own func(*os.File) error

	// Value gives the value of an option for a macro like %label%.
	Value func(option string) (string, bool)
}
