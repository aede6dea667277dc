package scan

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Only a scan tells what is in a new folder, and one scan runs at a time. That of a large tree may take minutes. So a
// long scan previews the small folders that are made meanwhile: it hints their names. Their own scan still follows.

const (
	previewAfter = 200 * time.Millisecond // of a scan
	maxPreviews  = 16                     // folders that wait for one; further ones get none
	previewPaths = 64                     // beneath a small folder

	// A file may have been moved there. Only the scan finds that out, and spares the peers a copy.
	previewBytes = bigFile
)

// notePreview asks for the preview of a folder. It never waits.
func (sc *Scanner) notePreview(folder signature.Path) {
	select {
	case sc.previews <- folder:
	default:
	}
}

// forgetPreviews precedes a scan, which is mostly that of those folders.
func (sc *Scanner) forgetPreviews() {
	for range len(sc.previews) { // nobody else receives
		<-sc.previews
	}
}

// preview hints the names beneath the small ones of the folders that wait.
func (sc *Scanner) preview(ctx context.Context, r *inspect.Root) {
	for range len(sc.previews) {
		if paths, err := sc.listSmall(ctx, r, <-sc.previews); err == nil && len(paths) > 0 {
			sc.tree.Post(ctx, replica.Hinted{Paths: paths})
		}
	}
}

var errNotSmall = errors.New("the folder is too large for a preview")

func (sc *Scanner) listSmall(ctx context.Context, r *inspect.Root, folder signature.Path) (paths []signature.Path, err error) {
	var bytes int64
	err = r.Walk(ctx, folder, func(e inspect.Entry) error {
		if e.Type == signature.Folder && sc.tree.Ignored(e.Path, true) {
			return fs.SkipDir
		}
		if paths, bytes = append(paths, e.Path), bytes+e.Stat.Size; len(paths) > previewPaths || bytes >= previewBytes {
			return errNotSmall
		}
		return nil
	})
	return paths, err
}
