package keep

import (
	"context"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// Bounds of what is told and kept of owners, modes and attributes that have lost. The first
// merge of two trees may bring as many as there are files.
const (
	lostLogged = 10       // paths named in the log, until nothing came for a while
	lostKept   = 100      // and entries in the conflict store
	lostCopy   = 64 << 20 // bytes of a content that is copied for its facts' sake
)

// lostMetadata counts them. Only the tree's jobs touch it.
type lostMetadata struct{ seen, reported int }

// KeepLostMetadata keeps what a notice says has lost: the file as it would have been.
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
	var err error
	st.root.With(ctx, func(r *inspect.Root) {
		var d *disk.Tree
		if d, err = st.root.Open(r); err != nil {
			return
		}
		defer d.Close()
		var kept disk.Conflict
		if kept, err = d.KeepCopy(ctx, n.Path, sig, c, CaseName(n.Lost), note); err == nil {
			st.Add(kept.ID, kept.Sig.Hash)
		}
	})
	if err != nil { // its content has changed since, say: what it was stands in the log
		st.tree.Log.Debug("lost owner, mode or attributes are not kept", "path", n.Path.Quote(), "err", err)
	}
}

// SummarizeLostMetadata tells how many there were, once no more come.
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
