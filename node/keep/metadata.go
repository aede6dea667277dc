package keep

import (
	"context"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/disk"
)

// Limits on logging and keeping metadata that lost a conflict. The first merge of two trees may bring
// one case per file.
const (
	lostLogged = 10       // paths logged per burst
	lostKept   = 100      // entries kept per burst
	lostCopy   = 64 << 20 // size of the largest file that is copied to keep its metadata
)

// lostMetadata counts the cases of one burst. The job goroutine owns it.
type lostMetadata struct{ seen, reported int }

// KeepLostMetadata keeps a copy of a file with the metadata that lost.
func (st *Store) KeepLostMetadata(ctx context.Context, n replica.Notice) {
	st.lost.seen++
	if st.lost.seen <= lostLogged {
		st.lost.reported = st.lost.seen
		st.tree.Log.Warn("owner, mode or attributes lost", "path", n.Path.Quote(), "what", n.Text)
	}
	sig := n.Lost.Sig.Bare()
	if st.lost.seen > lostKept || !sig.Exists() || sig.Size > lostCopy {
		return
	}
	var c disk.Content
	if sig.Type == signature.File && sig.Size > 0 {
		c.CopyFrom = n.Path
	}
	note := st.Note(n.Lost)
	note.Why = n.Text
	if _, err := st.keepCopy(ctx, n.Path, n.Lost, c, note); err != nil { // the content may have changed since; the log has the metadata
		st.tree.Log.Debug("lost owner, mode or attributes are not kept", "path", n.Path.Quote(), "err", err)
	}
}

// SummarizeLostMetadata logs the total once a burst has ended.
func (st *Store) SummarizeLostMetadata() {
	l := &st.lost
	if l.seen != l.reported { // more may come
		l.reported = l.seen
		return
	}
	if l.seen > lostLogged {
		st.tree.Log.Warn("owners, modes or attributes lost: see clsync conflicts list", "paths", l.seen, "kept", min(l.seen, lostKept))
	}
	*l = lostMetadata{}
}
