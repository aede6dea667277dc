package shell

import (
	"fmt"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
)

// MaxListed bounds the paths that status lists by name.
const MaxListed = 100

// StuckText says why a path is stuck.
func StuckText(s replica.Stuck) string {
	if s.Err != nil {
		return s.Why + ": " + s.Err.Error()
	}
	return s.Why
}

// Refused marks an error, if any, as control.ErrRefused.
func Refused(err error) error {
	if err != nil {
		err = fmt.Errorf("%w: %w", control.ErrRefused, err)
	}
	return err
}
