package shell

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// pulsing is a daemon whose peers answer pulses with count, or not at all.
type pulsing struct {
	Node
	tree         *Tree
	count        func() uint64
	firstRelease bool
}

func (n *pulsing) IsPartner(signature.NodeID) bool      { return true }
func (n *pulsing) IsFirstRelease(signature.NodeID) bool { return n.firstRelease }

func (n *pulsing) AskPulse(to signature.NodeID, _ string) {
	if n.count != nil && !n.firstRelease {
		n.tree.NotePulse(to, n.count())
	}
}

func newPeerTree(loop Loop, n *pulsing) *Tree {
	n.tree = NewTree(loop, n, new(config.Tree), slog.New(slog.DiscardHandler))
	return n.tree
}

// latePeer hears of its peer at a certain time, and takes no calls before another.
type latePeer struct {
	Loop
	heard, free time.Time
}

func (l latePeer) Call(ctx context.Context, f func()) error {
	Sleep(ctx, time.Until(l.free))
	f()
	return nil
}

func (l latePeer) Peers() map[signature.NodeID]Peer {
	return map[signature.NodeID]Peer{sound: {Open: !time.Now().Before(l.heard)}}
}

func (l latePeer) Ask(ctx context.Context, _ signature.NodeID, _ message.Ask) (message.Reply, error) {
	return message.Reply{Yes: Sleep(ctx, time.Until(l.heard))}, context.Cause(ctx)
}

// All times are virtual.
func TestBusyPeerIsAwaitedAndHungOneIsNot(t *testing.T) {
	const never = time.Hour
	ask := func(ctx context.Context, tree *Tree) error {
		_, err := tree.AskUnlessSilent(ctx, sound, message.Ask{Verb: message.Knows})
		return err
	}
	open := func(ctx context.Context, tree *Tree) error { return tree.AwaitOpen(ctx, sound) }
	for name, c := range map[string]struct {
		wait                  func(context.Context, *Tree) error
		works, heard, ownStep time.Duration // the pulse changes for so long; 0: the tree does not run
		firstRelease          bool
		want                  error
		after                 time.Duration
	}{
		"a long step":            {wait: ask, works: never, heard: time.Minute, after: time.Minute},
		"a step that hangs":      {wait: ask, works: time.Minute, heard: never, want: errSilent, after: time.Minute + silenceTimeout},
		"a step without end":     {wait: ask, works: never, heard: never, want: errBusy, after: PeerTimeout},
		"a large index":          {wait: open, works: never, heard: time.Minute, after: time.Minute},
		"an index that hangs":    {wait: open, works: 1, heard: never, want: errSilent, after: silenceTimeout},
		"an index without end":   {wait: open, works: never, heard: never, want: errBusy, after: PeerTimeout},
		"a tree that has failed": {wait: open, heard: never, want: errNotStarted, after: headTimeout},
		"the first release":      {wait: open, firstRelease: true, heard: never, want: errNotStarted, after: headTimeout},
		"a long step of our own": {wait: open, works: 1, ownStep: time.Minute, heard: 62 * time.Second, after: 62 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				node := &pulsing{firstRelease: c.firstRelease, count: func() uint64 { return uint64(min(c.works, time.Since(began))) }}
				err := c.wait(t.Context(), newPeerTree(latePeer{heard: began.Add(c.heard), free: began.Add(c.ownStep)}, node))
				if took := time.Since(began); !errors.Is(err, c.want) || took < c.after || took > c.after+time.Second {
					t.Errorf("%v after %v, want %v after %v", err, took, c.want, c.after)
				}
			})
		})
	}
}
