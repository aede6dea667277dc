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
}

// New returns the Checker of a tree.
func New(t *shell.Tree, dk *root.Disk) *Checker {
	return &Checker{tree: t, root: dk, pace: newPacer(rereadRate), scrub: scrub{pacer: rate.NewLimiter(rate.Inf, scrubBurst)}}
}

// newPacer returns what holds reading down to so many bytes a second.
func newPacer(bytes int) func(context.Context, int) error {
	l := rate.NewLimiter(rate.Limit(bytes), max(bytes, 2<<20))
	return func(ctx context.Context, n int) error { return l.WaitN(ctx, min(n, l.Burst())) }
}

// rereadPath reads one path again and says what it is like, given its record.
func (ck *Checker) rereadPath(ctx context.Context, root *inspect.Root, r signature.Record, pace func(context.Context, int) error) (finding uint8, why string) {
	if err := pace(ctx, smallRead); err != nil {
		return 0, ""
	}
	l := root.Reread(ctx, r.Path, pace)
	if errors.Is(l.Err, inspect.ErrChanging) {
		return foundUnnoticed, "being written"
	}
	return classify(r, l, func() bool { return root.Written(r.Path) })
}

// A Finding is what reading a path again has found. It travels in the place of a
// replica.Standing, from 32 on.
const (
	foundContent    = 32 + iota // it differs from its record, and nothing says that anybody changed it
	foundMetadata               // likewise, but for the content
	foundAbsent                 // nothing stands there, and no look has told
	foundUnnoticed              // it was changed, and no look has told yet
	foundUnreadable             // reading fails
	foundInUse                  // it differs, and a program has it open for writing
)

// classify says what a path is like that was read again, given its record: 0 if it is as
// the record says, or none of ours to judge. written tells whether a program has it open
// for writing.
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
	return foundContent, fmt.Sprintf("its content has the hash %.16s…, its record %.16s…, and size and times are as recorded: the disk changed it, or a program through a mapping",
		l.Sig.Hash, onDisk.Hash)
}
