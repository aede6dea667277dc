package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/signature/clock"
)

// requestTimeout bounds one request, so that callers do not pile up behind a stuck engine.
const requestTimeout = 20 * time.Second

// A Server answers on the control socket, and serves metrics on a loopback
// address if the configuration names one.
type Server struct {
	engine  Engine
	log     *slog.Logger
	access  access
	socket  *listener
	metrics net.Listener  // nil: on the socket only
	aside   chan struct{} // a token for each request that waits aside
}

// Listen opens what the configuration names; from then on clients can connect.
// Serve must be called, or Close.
func Listen(c *config.Config, engine Engine, log *slog.Logger) (*Server, error) {
	s := &Server{engine: engine, log: log, access: access{own: uint32(os.Geteuid()), group: -1}, aside: make(chan struct{}, maxAside)}
	if c.Operators != "" {
		gid, err := config.GroupID(c.Operators)
		if err != nil {
			return nil, fmt.Errorf("open control socket: %w", err)
		}
		s.access.group = gid
	}
	var err error
	if s.socket, err = listen(c.Socket(), s.access.group); err != nil {
		return nil, fmt.Errorf("open control socket: %w", err)
	}
	if c.Metrics != "" {
		if s.metrics, err = net.Listen("tcp", c.Metrics); err != nil {
			return nil, errors.Join(fmt.Errorf("open metrics address: %w", err), s.socket.Close())
		}
	}
	return s, nil
}

// Close ends a server that was never asked to Serve.
func (s *Server) Close() error {
	err := s.socket.Close()
	if s.metrics != nil {
		err = errors.Join(err, s.metrics.Close())
	}
	return err
}

// Serve answers until ctx is done, and then finishes the answers under way within
// a second.
func (s *Server) Serve(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	metrics := promhttp.HandlerFor(registry(s.engine), promhttp.HandlerOpts{
		MaxRequestsInFlight: 4, ErrorHandling: promhttp.ContinueOnError,
	})
	s.serve(ctx, g, s.socket, s.handler(metrics))
	g.Go(func() error { s.keepSocket(ctx); return nil })
	if s.metrics != nil {
		mux := http.NewServeMux()
		mux.Handle("GET /metrics", metrics)
		s.serve(ctx, g, s.metrics, mux)
	}
	return g.Wait()
}

// checkSocket is how often the server checks that its socket exists.
const checkSocket = 10 * time.Second

// keepSocket restores a deleted socket until ctx ends. Without it no command could reach the daemon before a restart.
func (s *Server) keepSocket(ctx context.Context) {
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(clock.OnBeat(checkSocket)):
		}
		restored, err := s.socket.restore()
		if restored {
			s.log.Warn("the control socket was deleted, and is made again", "path", s.socket.socket)
		}
		if err != nil && !failing {
			s.log.Error("the control socket was deleted, and cannot be made again: commands do not reach this node. Mend run_dir", "err", err)
		}
		failing = err != nil
	}
}

func (s *Server) serve(ctx context.Context, g *errgroup.Group, l net.Listener, h http.Handler) {
	srv := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      requestTimeout + 10*time.Second,
		IdleTimeout:       30 * time.Second,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if c, ok := c.(*conn); ok {
				return context.WithValue(context.WithValue(ctx, credKey{}, c.who), connKey{}, c)
			}
			return ctx
		},
	}
	g.Go(func() error {
		if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve %s: %w", l.Addr(), err)
		}
		return nil
	})
	g.Go(func() error {
		<-ctx.Done()
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		if err := srv.Shutdown(end); err != nil {
			return srv.Close()
		}
		return nil
	})
}

type (
	credKey struct{}
	connKey struct{}
)

// handler routes the requests of the control socket.
func (s *Server) handler(metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	read := func(pattern string, f func(*http.Request) (any, error)) {
		mux.Handle(pattern, s.allowTimed(s.access.mayRead, answer(f)))
	}
	change := func(pattern string, f func(*http.Request) (any, error)) {
		mux.Handle(pattern, s.allowTimed(s.access.mayChange, answer(f)))
	}
	slowChange := func(pattern string, f func(*http.Request) (any, error)) {
		mux.Handle(pattern, s.allow(s.access.mayChange, s.slow(answer(f))))
	}
	read("GET /v1/status", s.status)
	read("GET /v1/nodes", s.nodes)
	read("GET /v1/conflicts", s.conflicts)
	read("GET /v1/brakes", s.brakes)
	read("GET /v1/units", s.units)
	read("GET /v1/units/run", s.lastRun)
	read("GET /v1/units/history", s.history)
	read("GET /healthz", s.healthz)
	read("GET /readyz", s.readyz)
	change("POST /v1/nodes/remove", s.removeNode)
	change("POST /v1/conflicts/drop", s.drop)
	change("POST /v1/units/handover", s.handOver)
	change("POST /v1/units/checkpoint", s.checkpoint)
	change("POST /v1/units/snapshot", s.snapshot)
	change("POST /v1/units/rollback", s.rollBack)
	change("POST /v1/drain", s.drain)
	change("POST /v1/missing", s.missing)
	change("POST /v1/join/alone", s.joinAlone)
	change("POST /v1/accept", s.acceptFolder)
	change("POST /v1/resync", s.resync)
	slowChange("POST /v1/units/claim", s.claim)
	slowChange("POST /v1/units/yield", s.yieldUnit)
	slowChange("POST /v1/units/hold", s.holdUnit)
	slowChange("POST /v1/units/resolve", s.resolveUnit)
	slowChange("POST /v1/units/recall", s.recall)
	slowChange("POST /v1/conflicts/restore", s.restore)
	slowChange("POST /v1/brakes/release", s.releaseBrake)
	slowChange("POST /v1/repair", s.repair)
	mux.Handle("POST /v1/verify", s.allow(s.access.mayRead, s.slow(http.HandlerFunc(s.verify))))
	mux.Handle("POST /v1/units/await", s.allow(s.access.mayChange, s.idle(answer(s.awaitVacancy))))
	mux.Handle("GET /metrics", s.allowTimed(s.access.mayRead, metrics))
	return mux
}

// allowTimed checks the caller's permission and bounds the request by requestTimeout.
func (s *Server) allowTimed(may func(cred) bool, h http.Handler) http.Handler {
	return s.allow(may, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		h.ServeHTTP(w, r.WithContext(ctx))
	}))
}

// allow checks the caller's permission. It does so per request, because one connection can carry many.
func (s *Server) allow(may func(cred) bool, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who, ok := r.Context().Value(credKey{}).(cred)
		if !ok || !may(who) {
			s.log.Warn("denied", "uid", who.uid, "path", r.URL.Path)
			fail(w, fmt.Errorf("%w: user %d may not do this", ErrDenied, who.uid))
			return
		}
		h.ServeHTTP(w, r)
	})
}

// answer writes what f returns as JSON.
func answer(f func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := f(r)
		if err != nil {
			fail(w, err)
			return
		}
		reply(w, http.StatusOK, v)
	})
}

type failure struct {
	Error string `json:"error"`
}

func fail(w http.ResponseWriter, err error) {
	reply(w, codeOf(err), failure{Printable(err.Error())})
}

func codeOf(err error) int {
	code := http.StatusInternalServerError
	for _, c := range codes {
		if errors.Is(err, c.err) {
			code = c.code
		}
	}
	return code
}

var codes = []struct {
	err  error
	code int
}{
	{ErrDenied, http.StatusForbidden}, {ErrNotFound, http.StatusNotFound}, {ErrRefused, http.StatusConflict},
	{errBadRequest, http.StatusBadRequest}, {errNotReady, http.StatusServiceUnavailable}, {context.DeadlineExceeded, http.StatusGatewayTimeout},
}

func reply(w http.ResponseWriter, code int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic("encode an answer: " + err.Error()) // types of this package only
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	// The write fails only if the caller has disconnected.
	_, _ = w.Write(append(b, '\n'))
}
