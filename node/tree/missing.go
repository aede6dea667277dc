package tree

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// missingNote says for people whose content a path waits for, and what would take its place.
func (t *Tree) missingNote(m replica.Missing) control.PathNote {
	at := func(sig signature.Signature) string {
		return time.Unix(0, sig.MTime).UTC().Format(time.DateTime) + " UTC"
	}
	instead := "no other state is known here"
	switch {
	case m.Blocked:
		instead = "this node may not change it now: it learns from the others, sends nothing, or the unit is another's"
	case m.Sibling && m.Instead.Exists():
		instead = fmt.Sprintf("another version is listed: a %s of %s", m.Instead.Type, at(m.Instead))
	case m.Sibling:
		instead = "another change has deleted it"
	case m.Instead.Exists():
		instead = fmt.Sprintf("here it is still a %s of %s", m.Instead.Type, at(m.Instead))
	}
	return control.PathNote{Path: string(m.Path), Since: m.Since, Reason: fmt.Sprintf("made on %s, of %s, %d bytes; %s",
		t.node.PeerName(m.Version.Dot.Actor.Node), at(m.Version.Sig), m.Version.Sig.Size, instead)}
}

// Missing lists the paths at and beneath path whose content no connected node has. With
// accept, the tree goes on without those contents.
func (t *Tree) Missing(ctx context.Context, path string, accept control.Acceptance) (control.Missing, error) {
	var dir signature.Path
	if path != "" {
		var err error
		if dir, err = signature.ParsePath(path); err != nil {
			return control.Missing{}, fmt.Errorf("%w: %w", control.ErrRefused, err)
		}
	}
	if accept != control.AcceptNothing && t.Config().ReceiveOnly {
		return control.Missing{}, fmt.Errorf("%w: tree %s is receive-only here, and sends nothing; run this on another node", control.ErrRefused, t.Name)
	}
	m := control.Missing{Tree: t.Name, Path: path}
	err := t.CallIfOpened(ctx, func() {
		m.Alone = t.Alone()
		for _, a := range t.Absent() {
			m.Away = append(m.Away, a.Node)
		}
	})
	if err != nil {
		return m, err
	}
	if accept != control.AcceptNothing && m.Alone && len(m.Away) > 0 {
		// No peer could be asked, so the contents may well exist elsewhere.
		return m, fmt.Errorf("%w: no other node with tree %s is connected, and these may have the contents: %s. Bring one back; of those that are gone for good, say so first: clsync nodes remove NAME",
			control.ErrRefused, t.Name, strings.Join(m.Away, ", "))
	}
	among := func(one replica.Missing) bool { return dir == "" || one.Path == dir || one.Path.In(dir) }
	if accept != control.AcceptNothing {
		m.Accepted, err = t.accept(ctx, m.Alone, func(one replica.Missing) bool {
			return among(one) && (one.Instead.Exists() || accept == control.AcceptDeletions)
		})
		if err != nil {
			return m, err
		}
	}
	err = t.CallIfOpened(ctx, func() {
		for _, one := range t.core.Missing(clock.Now(), math.MaxInt) {
			if !among(one) {
				continue
			}
			if m.Waiting++; len(m.Paths) < shell.MaxListed {
				m.Paths = append(m.Paths, t.missingNote(one))
			}
		}
	})
	return m, err
}

// In a unit with leases, accept waits up to votersWait for the voters to say that nobody holds it.
const (
	votersWait = 3 * time.Second
	votersPoll = 100 * time.Millisecond
)

// accept gives up the missing contents that which selects. It returns how many, since some may have
// arrived meanwhile.
func (t *Tree) accept(ctx context.Context, alone bool, which func(replica.Missing) bool) (made int64, err error) {
	for began := clock.Now(); ; shell.Sleep(ctx, votersPoll) {
		a, err := t.acceptOnce(ctx, alone, which)
		if made += int64(a.Made); err != nil || !a.Again || time.Since(began) > votersWait {
			return made, err
		}
	}
}

func (t *Tree) acceptOnce(ctx context.Context, alone bool, which func(replica.Missing) bool) (a replica.Accepted, err error) {
	answer := make(chan replica.Accepted, 1)
	ev := replica.Accept{Asker: answer, Alone: alone}
	if err := t.CallIfOpened(ctx, func() {
		for _, one := range t.core.Missing(clock.Now(), math.MaxInt) {
			if which(one) {
				ev.Paths = append(ev.Paths, one.Path)
			}
		}
	}); err != nil {
		return a, err
	}
	t.Post(ctx, ev)
	select {
	case a = <-answer:
		return a, nil
	case <-t.loopDone:
		return a, shell.ErrTreeEnded
	case <-ctx.Done():
		return a, ctx.Err()
	}
}
