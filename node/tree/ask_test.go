package tree

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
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
					q, err := a.begin(t.Context(), busy, time.Hour)
					if err != nil {
						t.Fatal(err)
					}
					if _, err := q.wait(givenUp); !errors.Is(err, context.Canceled) {
						t.Fatal(err)
					}
					last = q
				}
				began := time.Now()
				if _, err := a.begin(t.Context(), other, time.Hour); err != nil {
					t.Fatal("a busy peer delays another: ", err)
				}
				c.meanwhile(&a, last.id)
				if _, err := a.begin(t.Context(), busy, time.Minute); !errors.Is(err, c.err) || time.Since(began) != c.after {
					t.Errorf("one more: %v after %v", err, time.Since(began))
				}
			})
		})
	}
}
