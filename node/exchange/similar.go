package exchange

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// A large file is often written to just before it is renamed: a log that is rotated, or a download that ends. Then
// no file here has its hash, but one has nearly all of its content. So the receiver asks for a sample, compares it with a
// few candidates, and has rsync patch a copy of the one that matches. A wrong match costs only time.

// From similarFrom on, a similar file is looked for. That must have half of it.
const (
	similarFrom  = disk.LeastBasis
	leastSimilar = similarFrom / 2
)

// candidates are where a file may be that is similar to an item.
type candidates struct {
	staged []replica.Staged
	paths  []signature.Path // at which it is or was
}

// candidatesOf returns those of the large items of a task. It runs in the loop.
func (x *Exchange) candidatesOf(task replica.FetchTask) map[signature.Path]candidates {
	if task.Lane != replica.Large || task.From.IsZero() || x.node.IsFirstRelease(task.From) {
		return nil
	}
	all := map[signature.Path]candidates{}
	for _, it := range task.Items {
		if it.Size < similarFrom {
			continue
		}
		c := candidates{staged: x.tree.Core().StagedCandidates(it, maxRecent)}
		paths := relatedPaths(it.Path)
		for _, f := range x.large.latestFirst() {
			paths = append(paths, f.path)
		}
		for _, p := range paths {
			r, _ := x.tree.Index().Get(p)
			if p != it.Path && r.OnDisk.Size >= it.Size/2 || x.large.displacedFrom(p) != "" {
				c.paths = append(c.paths, p)
			}
		}
		all[it.Path] = c
	}
	return all
}

// relatedPaths returns the paths in the same folder from whose names programs derive that of p: app.log for
// app.log.1, .app.log.tmp and app-20260101.log.
func relatedPaths(p signature.Path) (paths []signature.Path) {
	folder, name := path.Split(string(p))
	add := func(other string) {
		if q, err := signature.ParsePath(folder + other); err == nil && q != p && !slices.Contains(paths, q) {
			paths = append(paths, q)
		}
	}
	for _, name := range []string{name, strings.TrimPrefix(name, ".")} {
		for end := len(name); end > 0; end = strings.LastIndexAny(name[:end], ".-_~@ ") {
			add(name[:end])
			if ext := path.Ext(name[end:]); ext != "" {
				add(name[:end] + ext)
			}
		}
	}
	return paths
}

// seedSimilar puts a copy of a similar file where rsync will patch it. It returns false if there is none, or
// if the item's own basis is one.
func (x *Exchange) seedSimilar(ctx context.Context, task replica.FetchTask, it replica.FetchItem, c candidates) (seeded bool) {
	if len(c.staged)+len(c.paths) == 0 {
		return false
	}
	reply, err := x.tree.RequestInTurn(ctx, task.From, message.Ask{Verb: message.Sample, Unit: string(it.Path), Timeout: shell.AskTimeout, Body: it.Hash.Sum[:]})
	if err != nil {
		return false // the want will find out what is wrong
	}
	// matching closes a file unless it has that sample.
	matching := func(f *os.File, err error) *os.File {
		if err != nil {
			return nil
		}
		if h, err := disk.Sample(f, it.Size); err == nil && bytes.Equal(h.Sum[:], reply.Body) {
			return f
		}
		f.Close()
		return nil
	}
	err = x.root.UseOnce(ctx, func(top *inspect.Root, d *disk.Tree) error {
		if it.Basis || hasStagedBasis(it) {
			if own := matching(openContent(d, basisFile(it))); own != nil {
				return own.Close()
			}
		}
		f := openStaged(d, c.staged, matching) // it is newer than a live one
		if f == nil {
			f = x.large.open(top, d, c.paths, matching)
		}
		if f == nil {
			return nil
		}
		defer f.Close()
		err := d.SeedFrom(ctx, root.BatchName(task.Batch), it.Path, f, it.Size)
		seeded = err == nil
		return err
	})
	if err != nil {
		x.tree.Log.Debug("a similar file cannot be copied; all is fetched", "path", it.Path.Quote(), "err", err)
	}
	return seeded && err == nil
}

// openStaged returns the first matching content, or nil.
func openStaged(d *disk.Tree, all []replica.Staged, matching func(*os.File, error) *os.File) *os.File {
	for _, s := range all {
		if f := matching(openContent(d, contentOf(s))); f != nil {
			return f
		}
	}
	return nil
}

var errNotServed = errors.New("that content is not at that path")

// AnswerSample answers a peer's question for a sample.
func (x *Exchange) AnswerSample(ctx context.Context, q message.Ask) ([]byte, error) {
	var h signature.Hash
	err := x.withServed(ctx, signature.Path(q.Unit), hasSum(q.Body), func(f *os.File, size int64) (err error) {
		h, err = disk.Sample(f, size)
		return err
	})
	if err != nil {
		return nil, err
	}
	return h.Sum[:], nil
}

func hasSum(sum []byte) func(signature.Signature) bool {
	return func(s signature.Signature) bool { return bytes.Equal(s.Hash.Sum[:], sum) }
}

// withServed opens the file at p for use, if it has the content that was asked about, and a want would get that from there.
func (x *Exchange) withServed(ctx context.Context, p signature.Path, isAsked func(signature.Signature) bool, use func(f *os.File, size int64) error) error {
	served := make(chan int64, 1)
	if err := x.tree.Call(ctx, func() {
		r, _ := x.tree.Index().Get(p)
		if _, ok := x.tree.Core().Serves(p, r.OnDisk.Hash); ok && isAsked(r.OnDisk) {
			served <- r.OnDisk.Size
		}
		close(served)
	}); err != nil {
		return err
	}
	size, ok := <-served
	if !ok {
		return errNotServed
	}
	return x.root.UseOnce(ctx, func(top *inspect.Root, _ *disk.Tree) error {
		f, err := top.OpenBeneath(p, unix.O_RDONLY)
		if err != nil {
			return err
		}
		defer f.Close()
		return use(f, size)
	})
}
