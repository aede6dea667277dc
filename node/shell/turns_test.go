package shell

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

var hung, sound = signature.NodeID{1}, signature.NodeID{2}

// twoPeers never hears from hung, and from sound after AskTimeout.
type twoPeers struct {
	Loop
	underWay atomic.Int32 // to sound
}

func (p *twoPeers) Ask(ctx context.Context, to signature.NodeID, _ message.Ask) (message.Reply, error) {
	if to == hung {
		<-ctx.Done()
		return message.Reply{}, context.Cause(ctx)
	}
	defer p.underWay.Add(-1)
	if p.underWay.Add(1) > askSlots {
		return message.Reply{}, ErrProtocol
	}
	if !Sleep(ctx, AskTimeout) {
		return message.Reply{}, context.Cause(ctx)
	}
	return message.Reply{Yes: true}, nil
}

// Many units are claimed together while the disk of a third node hangs. All times are virtual.
func TestSilentPeerIsGivenUpOnceAndDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const units = 60 // their line for the sound peer is longer than silenceTimeout
		tree := newPeerTree(new(twoPeers), &pulsing{})
		q, began := message.Ask{Verb: message.Knows}, time.Now()
		for range askSlots { // points, which wait longer
			go tree.RequestInTurn(t.Context(), hung, q)
		}
		synctest.Wait()
		var claims sync.WaitGroup
		for range units {
			claims.Go(func() {
				if _, err := tree.AskUnlessSilent(t.Context(), hung, q); !errors.Is(err, errSilent) || time.Since(began) != silenceTimeout {
					t.Errorf("the silent peer: %v after %v", err, time.Since(began))
				}
			})
			claims.Go(func() {
				if r, err := tree.AskUnlessSilent(t.Context(), sound, q); !r.Yes || time.Since(began) > units/askSlots*AskTimeout {
					t.Errorf("the sound peer: %v after %v", err, time.Since(began))
				}
			})
		}
		claims.Wait()
	})
}
