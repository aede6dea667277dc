package tree

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// The peer counts a question until it has replied, and ends the session at one too many. All times are virtual.
func TestQuestionThatWasGivenUpStillCounts(t *testing.T) {
	busy, other := signature.NodeID{1}, signature.NodeID{2}
	for name, c := range map[string]struct {
		meanwhile func(a *asks, id uint64)
		after     time.Duration
		err       error
	}{
		"a reply":             {func(a *asks, id uint64) { a.end(busy, message.Reply{ID: id}, nil) }, 0, nil},
		"the session ends":    {func(a *asks, _ uint64) { a.abandon(busy) }, 0, nil},
		"another's reply":     {func(a *asks, id uint64) { a.end(other, message.Reply{ID: id}, nil) }, time.Minute, errTooMany},
		"another's end":       {func(a *asks, _ uint64) { a.abandon(other) }, time.Minute, errTooMany},
		"the reply is missed": {func(*asks, uint64) { time.Sleep(time.Hour) }, time.Hour, nil}, // in synctest's virtual time
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var a asks
				givenUp, giveUp := context.WithCancel(t.Context())
				giveUp()
				var last *question
				for range maxAsked {
					q, err := a.begin(t.Context(), busy, message.Applied, time.Hour)
					if err != nil {
						t.Fatal(err)
					}
					if _, err := q.wait(givenUp); !errors.Is(err, context.Canceled) {
						t.Fatal(err)
					}
					last = q
				}
				began := time.Now()
				if _, err := a.begin(t.Context(), other, message.Applied, time.Hour); err != nil {
					t.Fatal("a busy peer delays another: ", err)
				}
				c.meanwhile(&a, last.id)
				if _, err := a.begin(t.Context(), busy, message.Applied, time.Minute); !errors.Is(err, c.err) || time.Since(began) != c.after {
					t.Errorf("one more: %v after %v", err, time.Since(began))
				}
			})
		})
	}
}

func TestOnlyTheReplyToAClaimPassesTheLoop(t *testing.T) {
	asked, other := signature.NodeID{1}, signature.NodeID{2}
	for _, c := range []struct {
		verb   message.Verb
		from   signature.NodeID
		passes bool
	}{{message.Knows, asked, true}, {message.Knows, other, false}, {message.Applied, asked, false}} {
		tree := Tree{frames: newFrameQueue()}
		q, err := tree.asks.begin(t.Context(), asked, c.verb, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		tree.Receive(session.Frame{From: c.from, Type: message.TypeReply, Payload: message.Reply{Tree: "t", ID: q.id, Yes: true}.Encode()})
		if _, queued := tree.frames.pop(); q.reply.Yes != c.passes || queued == c.passes {
			t.Errorf("%+v: answered %v, queued %v", c, q.reply.Yes, queued)
		}
	}
}
