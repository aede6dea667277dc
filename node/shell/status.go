package shell

import (
	"fmt"
	"time"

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

// ObstacleWait is how long an obstacle may last while nothing arrives or lands. A brake that lets go by itself needs less.
// The asker's unit may be frozen meanwhile.
const ObstacleWait = 3 * time.Second

// Obstacle says what keeps a unit's changes from landing until an operator acts, or returns "".
func (t *Tree) Obstacle(part replica.Progress) string {
	here := t.Node.Name()
	if part.Braked > 0 {
		return fmt.Sprintf("%s holds back %d deletions; there: clsync brake list %s", here, part.Braked, t.Name)
	}
	for _, s := range part.Stuck {
		if s.Refused && !s.Retrying {
			return fmt.Sprintf("on %s, %s %s", here, s.Path.Quote(), StuckText(s))
		}
	}
	return ""
}

// Refused marks an error, if any, as control.ErrRefused.
func Refused(err error) error {
	if err != nil {
		err = fmt.Errorf("%w: %w", control.ErrRefused, err)
	}
	return err
}
