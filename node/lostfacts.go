package node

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

// lostFacts counts them. Only the tree's jobs touch it.
type lostFacts struct{ seen, told int }

// losesFacts keeps what a notice says has lost: the file as it would have been.
func (t *tree) losesFacts(ctx context.Context, n replica.Notice) {
	t.lost.seen++
	if t.lost.seen <= lostLogged {
		t.lost.told = t.lost.seen
		t.log.Warn("owner, mode or attributes lost", "path", n.Path.Quote(), "what", n.Text)
	}
	sig := n.Lost.Sig.Bare()
	if t.lost.seen > lostKept || !sig.Exists() || sig.Size > lostCopy {
		return
	}
	var c disk.Content
	if sig.Type == signature.File && sig.Size > 0 {
		c.CopyFrom = n.Path
	}
	note := t.note(n.Lost)
	note.Why = n.Text
	var err error
	t.root.with(ctx, func(r *inspect.Root) {
		var d *disk.Tree
		if d, err = t.openDisk(r); err != nil {
			return
		}
		defer d.Close()
		var kept disk.Conflict
		if kept, err = d.KeepCopy(ctx, n.Path, sig, c, caseName(n.Lost), note); err == nil {
			t.kept.add(kept.ID, kept.Sig.Hash)
		}
	})
	if err != nil { // its content has changed since, say: what it was stands in the log
		t.log.Debug("lost owner, mode or attributes are not kept", "path", n.Path.Quote(), "err", err)
	}
}

// sumLost tells how many there were, once no more come.
func (t *tree) sumLost() {
	l := &t.lost
	if l.seen != l.told { // more may come
		l.told = l.seen
		return
	}
	if l.seen > lostLogged {
		t.log.Warn("owners, modes or attributes lost: see clsync conflicts list", "paths", l.seen, "kept", min(l.seen, lostKept))
	}
	*l = lostFacts{}
}

// remember writes down what paths were. Nothing depends on it but how conflicts are decided.
func (t *tree) remember(ctx context.Context) error {
	if err := t.past.Run(ctx); err != nil {
		t.log.Warn("what paths were is not remembered any more; the next start begins anew", "err", err)
	}
	return nil
}
