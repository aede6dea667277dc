package tree

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// sendRename sends a rename in the place of a changeset.
func (t *Tree) sendRename(out replica.RenameOut) {
	if s := t.sessions[out.To]; s != nil {
		t.sendDeferredHead()
		t.lastSent++
		s.sending = t.lastSent
		t.sendSoon(out.To, s, message.TypeRename, message.Rename{Tree: t.Name, ID: s.sending, Rename: out.Rename, Since: out.Since}.Encode())
	}
}

// receiveRename decodes and checks a rename. The core takes it only if it knows all of Since, so that needs no confirmation.
func (t *Tree) receiveRename(in inbound, s *peerSession) (replica.Event, error) {
	m, err := message.DecodeRename(in.payload)
	switch {
	case err != nil:
		return nil, err
	case m.First.Actor.Node != in.from:
		return nil, fmt.Errorf("%w: rename %d is of another node", shell.ErrProtocol, m.ID)
	case (s.receiving != nil || s.unconfirmed != nil) && !s.headLast:
		return nil, fmt.Errorf("%w: rename %d comes before the last changeset has ended", shell.ErrProtocol, m.ID)
	}
	s.receiving, s.unconfirmed, s.toAck = nil, nil, m.ID
	return replica.RenameIn{From: in.from, Rename: m.Rename, Since: m.Since}, nil
}

func (t *Tree) refuseRename(id signature.NodeID) {
	if s := t.sessions[id]; s != nil {
		t.sendSoon(id, s, message.TypeRefusal, message.Refusal{Tree: t.Name, ID: s.toAck}.Encode())
	}
}

// completeRename returns the event that completes the core's open rename. The loop renames a peer's folder itself, so that no
// other event can come in between.
func (t *Tree) completeRename(task *replica.RenameTask) replica.Event {
	fail.Point(fail.RenameOpened)
	if task == nil {
		return replica.Tick{}
	}
	err := t.renameFolder(*task)
	switch {
	case err == nil:
		return replica.RenameDone{Renamed: true}
	case errors.Is(err, disk.ErrNotRenamed):
		t.Log.Debug("a renamed folder is moved file by file", "path", task.From.Quote(), "why", err)
		return replica.RenameDone{}
	}
	t.Log.Warn("a folder may not have been renamed; both names are inspected", "err", err)
	return replica.Tick{}
}

func (t *Tree) renameFolder(task replica.RenameTask) error {
	if err := t.checkRename(task); err != nil {
		return errors.Join(disk.ErrNotRenamed, err)
	}
	err := errors.Join(disk.ErrNotRenamed, errors.New("the tree is stopped"))
	still := t.Root.WithNow(func(r *inspect.Root) {
		d, closed := t.Root.Open(r)
		if closed != nil {
			err = errors.Join(disk.ErrNotRenamed, closed)
			return
		}
		defer d.Close()
		defer t.Scanner.CTimes.BeginRename(r, task)()
		err = d.RenameFolder(task.From, task.To, task.Stat)
	})
	if !still && err == nil {
		return inspect.ErrRootChanged
	}
	return err
}

// checkRename refuses to move what the index does not know of, if that belongs to this machine: a mount, or an ignored
// file that would be replicated under its new name.
func (t *Tree) checkRename(task replica.RenameTask) error {
	if !t.Config().Rules.SameBeneath(task.From, task.To) {
		return errors.New("a pattern depends on its name")
	}
	top, err := filepath.EvalSymlinks(t.Config().Path)
	if err != nil {
		return err
	}
	mounts, err := monitor.MountsBeneath(filepath.Join(top, string(task.From)))
	if len(mounts) > 0 {
		return fmt.Errorf("%s in it is a mount point", signature.Quote(mounts[0]))
	}
	return err
}
