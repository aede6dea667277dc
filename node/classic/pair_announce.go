package classic

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/fsnotify/fsnotify"
	"golang.org/x/sys/unix"
)

// partnerPoll is how often the partner's locks are polled when no events are available.
const partnerPoll = 300 * time.Millisecond

// pairedName is the file that exists once the two instances have met.
const pairedName = "paired"

// announce writes and locks our terms file. The chmod then wakes a partner that watches the folder, so
// the lock must come first. Waiting for the lock is safe: a partner that probes it releases it at
// once.
func (p *pair) announce() (err error) {
	p.termsLock, err = os.OpenFile(filepath.Join(p.dir, termsName(p.role)), os.O_RDWR|os.O_CREATE|os.O_TRUNC|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	if _, err := p.termsLock.WriteString(p.oneWayOnly); err != nil && p.oneWayOnly != "" { // a full disk does not matter if there is nothing to write
		return err
	}
	if err := unix.Flock(int(p.termsLock.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	return p.termsLock.Chmod(0o600)
}

// arrivals signals whenever the partner may have started or the two may have met, until stop is called.
func (p *pair) arrivals(log *slog.Logger) (come <-chan time.Time, stop func()) {
	w, err := fsnotify.NewWatcher()
	if err == nil {
		if err = w.Add(p.dir); err != nil {
			err = errors.Join(err, w.Close())
		}
	}
	if err != nil {
		log.Debug("the other direction is looked for again and again", "err", err)
		poll := time.NewTicker(partnerPoll)
		return poll.C, poll.Stop
	}
	out, done := make(chan time.Time, 1), make(chan struct{})
	go func() { // ends with the watcher
		defer close(done)
		for {
			select {
			case e, ok := <-w.Events:
				if !ok {
					return
				}
				// A file that was just created is not locked yet. Probing it now could make its
				// creator's lock fail.
				if e.Op == fsnotify.Create && filepath.Base(e.Name) != pairedName {
					continue
				}
			case _, ok := <-w.Errors: // on any error, check for the partner
				if !ok {
					return
				}
			}
			select {
			case out <- time.Now():
			default: // a signal is pending already
			}
		}
	}()
	return out, func() {
		if err := w.Close(); err != nil {
			log.Debug("monitor of the other direction not closed", "err", err)
		}
		<-done
	}
}
