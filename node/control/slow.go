package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// Some requests run for as long as their callers wait, and there may be one for each container. They wait aside, which
// means that they do not count among maxConns. Otherwise they would keep out status, and the command that they wait for.

const (
	maxAside   = 1024 // requests of all routes
	maxRunning = 32   // requests of one slow route
)

// slow runs up to maxRunning requests at a time. Those that find no room aside keep their connection's slot.
func (s *Server) slow(h http.Handler) http.Handler {
	running := make(chan struct{}, maxRunning)
	return withoutTimeout(func(w http.ResponseWriter, r *http.Request) {
		if s.stepAside(w, r) {
			defer func() { <-s.aside }()
		}
		select {
		case running <- struct{}{}:
			defer func() { <-running }()
			h.ServeHTTP(w, r)
		case <-r.Context().Done():
			fail(w, context.Cause(r.Context()))
		}
	})
}

// idle is slow for requests that only wait. All of them run at once, and one that finds no room aside is refused.
func (s *Server) idle(h http.Handler) http.Handler {
	return withoutTimeout(func(w http.ResponseWriter, r *http.Request) {
		if !s.stepAside(w, r) {
			fail(w, fmt.Errorf("%w: %d requests wait already; try again later", ErrRefused, maxAside))
			return
		}
		defer func() { <-s.aside }()
		h.ServeHTTP(w, r)
	})
}

// stepAside exchanges the slot of a request's connection for a token of s.aside, if there is one.
func (s *Server) stepAside(w http.ResponseWriter, r *http.Request) bool {
	select {
	case s.aside <- struct{}{}:
	default:
		return false
	}
	if c, ok := r.Context().Value(connKey{}).(*conn); ok {
		w.Header().Set("Connection", "close")
		c.free()
	}
	return true
}

// withoutTimeout lets a request run for as long as its caller waits.
func withoutTimeout(h http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rc := http.NewResponseController(w)
		// The read deadline, too, would cancel the request, as if the caller had disconnected.
		if err := errors.Join(rc.SetReadDeadline(time.Time{}), rc.SetWriteDeadline(time.Time{})); err != nil {
			fail(w, err)
			return
		}
		h(w, r)
	})
}
