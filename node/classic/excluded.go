package classic

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/rules"
)

// withoutExcluded drops the changes whose name something excluded has taken while they waited. Rules go by the
// kind of a path, so no newer change replaces them, and the handler would copy what is there now. rsync copies
// a file even for a deletion.
func withoutExcluded(cs []handler.Change, r *rules.Rules, watch string, rsync bool) []handler.Change {
	if r == nil {
		return cs
	}
	return slices.DeleteFunc(slices.Clone(cs), func(c handler.Change) bool {
		fi, err := os.Lstat(filepath.Join(watch, c.Path))
		if err != nil {
			return !c.Deleted && errors.Is(err, syscall.ENOTDIR) // it would stand for the file that has replaced its folder
		}
		copied := !c.Deleted || rsync && !fi.IsDir()
		return copied && !r.Admits(c.Path, pathStateOf(fi).kind())
	})
}
