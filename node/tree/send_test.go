package tree

import (
	"errors"
	"testing"

	"github.com/clsync/clsync/transfer/session"
)

// No page of a changeset that was given up goes out behind the head that begins anew.
func TestStoppedChangesetSendsNothing(t *testing.T) {
	var s changesetStream
	pages := 0
	page := func() error { pages++; return nil }
	if err := s.send(page); err != nil || pages != 1 {
		t.Fatalf("%d pages, %v", pages, err)
	}
	s.stop()
	if err := s.send(page); !errors.Is(err, session.ErrDisconnected) || pages != 1 {
		t.Errorf("%d pages, %v", pages, err)
	}
}
