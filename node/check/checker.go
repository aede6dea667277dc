// Package check finds and repairs damage: verify compares a tree across nodes, scrub rereads the local
// disk in the background, and repair fetches a corrupted file again.
//
// No node is trusted over another. Nodes with different versions are both named, and a content is
// right exactly if it has the hash in its record.
package check

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"golang.org/x/time/rate"

	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A Checker verifies, scrubs and repairs one tree.
type Checker struct {
	tree *shell.Tree
	root *root.Disk

	verifying sync.Mutex                       // locked while this node leads a verification
	pace      func(context.Context, int) error // limits the reading for all verifications and repairs
	scrub     scrub
	suspects  *suspects
}

// New returns the Checker of a tree.
func New(t *shell.Tree, dk *root.Disk) *Checker {
	return &Checker{tree: t, root: dk, pace: newPacer(rereadRate), scrub: scrub{pacer: rate.NewLimiter(rate.Inf, scrubBurst)}, suspects: newSuspects()}
}

// newPacer returns a function that limits reading to so many bytes a second.
func newPacer(bytes int) func(context.Context, int) error {
	l := rate.NewLimiter(rate.Limit(bytes), max(bytes, 2<<20))
	return func(ctx context.Context, n int) error { return l.WaitN(ctx, min(n, l.Burst())) }
}

// rereadPath reads one path from the disk and compares it with its record.
func (ck *Checker) rereadPath(ctx context.Context, root *inspect.Root, r signature.Record, pace func(context.Context, int) error) (l signature.Inspection, finding uint8, why string) {
	if err := pace(ctx, smallRead); err != nil {
		return l, 0, ""
	}
	l = root.Reread(ctx, r.Path, pace)
	if errors.Is(l.Err, inspect.ErrChanging) {
		return l, foundUnnoticed, "being written"
	}
	if finding, why = classify(r, l, func() bool { return root.Written(r.Path) }); finding == 0 {
		ck.forgetCorrupted(r)
	}
	return l, finding, why
}

// The findings of rereading a path. On the wire they share a field with replica.PathStatus, so they
// begin at 32.
const (
	foundContent    = 32 + iota // the content differs from the record, but the stat does not
	foundMetadata               // the same for metadata
	foundAbsent                 // deleted, and not inspected yet
	foundUnnoticed              // changed, and not inspected yet
	foundUnreadable             // reading fails
	foundInUse                  // it differs, and a program has it open for writing
)

// classify compares a reread path with its record. It returns 0 if they agree or no version is applied
// there. written reports whether a program has the file open for writing.
func classify(r signature.Record, l signature.Inspection, written func() bool) (finding uint8, why string) {
	onDisk := r.OnDisk.Bare()
	switch {
	case l.Err != nil:
		return foundUnreadable, l.Err.Error()
	case r.Applied.Form == signature.Nothing, !onDisk.Exists() && l.Sig.Type == signature.Absent:
		return 0, ""
	case l.Sig.Type == signature.Absent:
		return foundAbsent, "nothing stands there on this disk, and no change of it was seen"
	case !l.Stat.Same(r.Stat) || !r.Stat.Settled():
		if l.Sig == onDisk {
			return 0, ""
		}
		return foundUnnoticed, "changed on disk, and not looked at yet; the next scan does, or: clsync resync"
	case l.Sig == onDisk:
		return 0, ""
	case l.Sig.SameContent(onDisk):
		return foundMetadata, "owner, mode, times or attributes differ from the record, and the change time does not tell of it"
	case written():
		return foundInUse, "differs from its record, and a program has it open for writing"
	}
	return foundContent, describeRot(l.Sig.Hash, onDisk.Hash)
}

// isRot reports whether a finding for r is of a content that the disk has changed or cannot read.
func isRot(r signature.Record, l signature.Inspection, finding uint8) bool {
	l = l.OrUnreadable()
	return finding == foundContent || l.Sig.Hash == signature.Unreadable && r.Applied.Form == signature.Plain && l.Stat.Same(r.Stat)
}

func describeRot(found, recorded signature.Hash) string {
	if found == signature.Unreadable {
		return "the disk cannot read its content: input/output error"
	}
	return fmt.Sprintf("its content has the hash %.16s…, its record %.16s…, and size and times are as recorded: the disk changed it, or a program through a mapping or just before a power cut",
		found, recorded)
}
