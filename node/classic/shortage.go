package classic

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/clsync/clsync/monitor"
)

// A path that cannot be read is skipped with a warning, until its next event. But no event tells that there are
// descriptors or memory again. So such paths are inspected again after shortageRetry, and a listing is repeated.
const shortageRetry = time.Second

var errShortage = errors.New("some folders could not be read, for lack of descriptors or memory")

// isShortage reports whether err is for lack of descriptors, memory or processes.
func isShortage(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno) && slices.Contains([]syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN}, errno)
}

// takeStarved returns hints for what the walks since the last call have left out for a shortage.
func (l *inspector) takeStarved() []monitor.Hint {
	hints := l.starved
	l.starved = nil
	return hints
}
