package classic

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/signature"
)

// A path that may not be read is skipped with a warning, until its next event. But no event tells that there are
// descriptors again, or that the disk is back. So such paths are inspected again, after a pause that doubles.
const (
	rereadFirst = time.Second
	rereadMax   = time.Minute
)

// unread has the paths that walks have left out for an error that may pass.
type unread map[string]error

func (u *unread) note(p string, err error) {
	if !isShortage(err) && !signature.IsTransient(err) {
		return
	}
	if *u == nil {
		*u = unread{}
	}
	(*u)[p] = err
}

// take empties u, and returns a deep hint for each path.
func (u *unread) take() (hints []monitor.Hint) {
	for p := range *u {
		hints = append(hints, monitor.Hint{Path: signature.Path(p), Deep: true})
	}
	*u = nil
	return hints
}

// shortage returns one of the errors that a whole walk is repeated for, or nil. A bad block would never let it end.
func (u unread) shortage() error {
	for _, err := range u {
		if isShortage(err) {
			return err
		}
	}
	return nil
}

// isShortage reports whether err is for lack of descriptors, memory or processes.
func isShortage(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno) && slices.Contains([]syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN}, errno)
}
