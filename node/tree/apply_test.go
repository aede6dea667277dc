package tree

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"
)

func TestOneErrorHidesNoOther(t *testing.T) {
	recent, start := recentErrors{}, time.Unix(1e9, 0)
	for i, c := range []struct {
		after  time.Duration
		err    error
		logged bool
	}{
		{0, fmt.Errorf("apply 3 paths: %w", syscall.ENOSPC), true},
		{time.Second, fmt.Errorf("end run: %w", syscall.ENOSPC), false},
		{time.Second, fmt.Errorf("apply 3 paths: %w", syscall.EIO), true},
		{time.Second, errors.New("no errno"), true},
		{repeatErrorAfter - 1, syscall.ENOSPC, false},
		{repeatErrorAfter, syscall.ENOSPC, true},
		{repeatErrorAfter, syscall.EIO, false},
	} {
		if got := recent.isNew(start.Add(c.after), c.err); got != c.logged {
			t.Errorf("error %d (%v) logged: %v", i, c.err, got)
		}
	}
}
