package classic

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"

	"github.com/google/renameio/v2"
)

// The states, as status file and handlers have them.
const (
	stateStarting    = "starting"
	stateInitial     = "initsync"
	stateRunning     = "running"
	stateFailing     = "synchandler error"
	stateRehashing   = "rehashing"
	statePreExit     = "preexit"
	stateLast        = "lastsync"
	stateHold        = "hold on"
	stateTerminating = "terminating"
	stateExiting     = "exiting"
)

// A status is the state for people and scripts. It may be used from several
// goroutines.
type status struct {
	log  *slog.Logger
	file string // "" if there is none

	mu      sync.Mutex
	base    string
	failed  bool
	blocked string // why syncing is on hold; "" if it is not
	written string
}

func (s *status) set(state string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.base = state
	s.write()
}

// initialDone records that the initial sync is done.
func (s *status) initialDone() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base == stateInitial || s.base == stateRehashing {
		s.base = stateRunning
	}
	s.write()
}

// initial tells whether the initial sync is still to be done.
func (s *status) initial() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.base == stateStarting || s.base == stateInitial
}

// failing records whether a failed handler is waiting for a retry.
func (s *status) failing(yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = yes
	s.write()
}

// hold sets the reason why syncing is on hold; "" clears it.
func (s *status) hold(why string) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = s.blocked != why
	s.blocked = why
	s.write()
	return changed
}

func (s *status) state() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current()
}

func (s *status) reason() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.blocked
}

func (s *status) current() string {
	switch {
	case s.base == stateTerminating, s.base == stateExiting:
		return s.base
	case s.blocked != "":
		return stateHold
	case s.failed:
		return stateFailing
	}
	return s.base
}

func (s *status) write() {
	state := s.current()
	if s.file == "" || state == s.written {
		return
	}
	if err := writeWhole(s.file, state); err != nil {
		s.log.Error("status file not written", "path", s.file, "err", err)
		return
	}
	s.written = state
}

// writeWhole replaces a file atomically, or in place if its folder is not writable.
func writeWhole(file, text string) error {
	err := renameio.WriteFile(file, []byte(text), 0o644, renameio.WithStaticPermissions(0o644))
	if errors.Is(err, fs.ErrPermission) {
		err = os.WriteFile(file, []byte(text), 0o644)
	}
	return err
}

func (s *status) remove() error {
	if s.file == "" {
		return nil
	}
	if err := os.Remove(s.file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove status file: %w", err)
	}
	return nil
}
