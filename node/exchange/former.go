package exchange

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// An upload grows under a temporary name, and is renamed with its last bytes. The peers have most of it by then, under
// that former name. So a want names a file that was just fetched, and is now deleted, for an item that is no shorter.
// The sender's block sums show whether that guess is right, or whether the file that is being replaced is the better basis.
// Unlike a similar file it needs no question and no copy, so it pays for small files too.

const (
	formerFrom  = 64 << 10    // the least size of such a basis
	formerShare = 8           // the new file is at most so many times as long
	formerFor   = time.Minute // after the last apply at its path
	justGoneFor = 2 * time.Second
)

// A former is the basis that an item may have had under another name.
type former struct {
	path    signature.Path
	content blocks.ID
	file    *os.File // once it is open
}

// formers has those of a task, by the paths of its items.
type formers map[signature.Path]former

// formersOf guesses the former names of a task's items. It runs in the loop.
func (x *Exchange) formersOf(task replica.FetchTask) formers {
	if task.From.IsZero() || x.inlineLimit(task) == 0 || !slices.ContainsFunc(task.Items, mayHaveFormer) {
		return nil
	}
	now := clock.Now()
	var justGone, growing, longGone []recentFile
	for _, f := range x.fetched.latestFirst() {
		if now.Sub(f.at) >= formerFor {
			continue
		}
		switch r, _ := x.tree.Index().Get(f.path); {
		case len(r.Versions) > 0 && r.Versions[0].Sig.Size >= f.content.Size/2:
			if f.grew {
				growing = append(growing, f)
			}
		case r.OnDisk.Size == f.content.Size || now.Sub(f.at) < justGoneFor:
			justGone = append(justGone, f)
		default:
			longGone = append(longGone, f)
		}
	}
	return guessFormers(task.Items, justGone, growing, longGone)
}

// guessFormers gives out the files in the order of the arguments. A growing one counts since its deletion may come after
// the new name, as it does if that was linked or took long to hash. It is no former of another that grows.
func guessFormers(items []replica.FetchItem, justGone, growing, longGone []recentFile) formers {
	all := formers{}
	all.match(items, justGone)
	if len(growing) > 0 {
		all.match(slices.DeleteFunc(slices.Clone(items), func(it replica.FetchItem) bool {
			return slices.ContainsFunc(growing, func(f recentFile) bool { return f.path == it.Path })
		}), growing)
	}
	all.match(items, longGone)
	return all
}

func mayHaveFormer(it replica.FetchItem) bool { return it.Size >= formerFrom }

func isNew(it *replica.FetchItem) bool { return !it.Basis && it.StagedBasis == nil }

// match gives each file to one item: first to one whose name is part of its own, then to
// a new one, then to any. Of several items the shortest gets it.
func (all formers) match(items []replica.FetchItem, files []recentFile) {
	given := map[signature.Path]bool{}
	for _, likely := range []func(recentFile, *replica.FetchItem) bool{
		func(f recentFile, it *replica.FetchItem) bool { return strings.Contains(f.path.Base(), it.Path.Base()) },
		func(_ recentFile, it *replica.FetchItem) bool { return isNew(it) },
		func(recentFile, *replica.FetchItem) bool { return true },
	} {
		for _, f := range files {
			var best *replica.FetchItem
			for i := 0; i < len(items) && !given[f.path]; i++ {
				it := &items[i]
				fits := f.content.Size <= it.Size && it.Size/formerShare <= f.content.Size && mayHaveFormer(*it)
				if fits && all[it.Path].path == "" && (best == nil || it.Size < best.Size) && likely(f, it) {
					best = it
				}
			}
			if best != nil {
				all[best.Path], given[f.path] = former{path: f.path, content: f.content}, true
			}
		}
	}
}

// openFormers opens the files, so that their deletion does no harm, and drops those that are gone already.
func (x *Exchange) openFormers(ctx context.Context, all formers) {
	if len(all) == 0 {
		return
	}
	_ = x.root.UseOnce(ctx, func(top *inspect.Root, d *disk.Tree) error { // without them, all is fetched
		for p, f := range all {
			f.file = x.fetched.open(top, d, []signature.Path{f.path}, func(file *os.File, err error) *os.File {
				if err != nil {
					return nil
				}
				if m, err := inspect.Fstat(file); err == nil && m.Size == f.content.Size {
					return file
				}
				file.Close()
				return nil
			})
			all[p] = f
		}
		return nil
	})
	for p, f := range all {
		if f.file == nil {
			delete(all, p)
		}
	}
}

// closeFormers closes the files. One that was tried for a new file is not tried for another.
func (x *Exchange) closeFormers(all formers, results []replica.FetchedItem) {
	for i := 0; i < len(results) && len(all) > 0; i++ {
		if f, ok := all[results[i].Path]; ok && results[i].Outcome == replica.Got && isNew(&results[i].FetchItem) {
			x.fetched.update(f.path, func(r *recentFile) { r.at = time.Time{} })
		}
	}
	for _, f := range all {
		f.file.Close()
	}
}
