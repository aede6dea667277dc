package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/clsync/clsync/signature/clock"
)

var (
	errBadRequest = errors.New("malformed request")
	errNotReady   = errors.New("not ready")
)

func (s *Server) status(r *http.Request) (any, error) {
	st, err := s.engine.Status(r.Context())
	if err != nil {
		return nil, err
	}
	st.FindProblems(clock.Now())
	st.Escape()
	return st, nil
}

func (s *Server) nodes(r *http.Request) (any, error) {
	all, err := s.engine.Nodes(r.Context())
	each(&all, func(n *Node) { n.Name, n.Addr = Escape(n.Name), Escape(n.Addr) })
	return nodeList{all}, err
}

func (s *Server) conflicts(r *http.Request) (any, error) {
	all, err := s.engine.Conflicts(r.Context(), r.URL.Query().Get("tree"), r.URL.Query().Get("prefix"))
	each(&all, (*Conflict).escape)
	return conflictList{all}, err
}

func (s *Server) healthz(r *http.Request) (any, error) {
	return done{true}, s.engine.Health(r.Context())
}

func (s *Server) readyz(r *http.Request) (any, error) {
	st, err := s.engine.Status(r.Context())
	if err != nil {
		return nil, err
	}
	if err := st.Ready(); err != nil {
		return nil, fmt.Errorf("%w: %w", errNotReady, err)
	}
	return done{true}, nil
}

func (s *Server) removeNode(r *http.Request) (any, error) {
	var ask removeRequest
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	err := s.engine.RemoveNode(r.Context(), ask.Name)
	s.audit(r, "removed node", err, "node", ask.Name)
	return done{true}, err
}

func (s *Server) restore(r *http.Request) (any, error) {
	var ask restoreRequest
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	to, err := Unescape(ask.To)
	if err != nil {
		return nil, fmt.Errorf("%w: to: %w", errBadRequest, err)
	}
	err = s.engine.RestoreConflict(r.Context(), ask.Tree, ask.ID, to)
	s.audit(r, "restored conflict", err, "tree", ask.Tree, "id", ask.ID, "to", Escape(to))
	return done{true}, err
}

func (s *Server) drop(r *http.Request) (any, error) {
	var ask dropRequest
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	err := s.engine.DropConflict(r.Context(), ask.Tree, ask.ID)
	s.audit(r, "dropped conflict", err, "tree", ask.Tree, "id", ask.ID)
	return done{true}, err
}

func (s *Server) brakes(r *http.Request) (any, error) {
	all, err := s.engine.Brakes(r.Context(), r.URL.Query().Get("tree"))
	each(&all, (*Brake).escape)
	return brakeList{all}, err
}

func (s *Server) releaseBrake(r *http.Request) (any, error) {
	var ask brakeRelease
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if ask.Undo { // it may have millions of files to restore
		ctx = r.Context()
	}
	b, err := s.engine.ReleaseBrake(ctx, ask.Tree, ask.Undo)
	s.audit(r, "released brake", err, "tree", ask.Tree, "paths", b.Paths, "undo", ask.Undo)
	b.escape()
	return b, err
}

func (s *Server) joinAlone(r *http.Request) (any, error) {
	var ask treeRequest
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	err := s.engine.JoinAlone(r.Context(), ask.Tree)
	s.audit(r, "let a tree go on alone", err, "tree", ask.Tree)
	return done{true}, err
}

func (s *Server) acceptFolder(r *http.Request) (any, error) {
	var ask treeRequest
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	err := s.engine.AcceptFolder(r.Context(), ask.Tree)
	s.audit(r, "accepted the folder of a tree", err, "tree", ask.Tree)
	return done{true}, err
}

func (s *Server) resync(r *http.Request) (any, error) {
	var ask treeRequest
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	trees, err := s.engine.Resync(r.Context(), ask.Tree)
	s.audit(r, "asked for a comparison", err, "trees", trees)
	return treeList{trees}, err
}

// audit logs who changed what. A failed request is reported to the caller only.
func (s *Server) audit(r *http.Request, msg string, err error, args ...any) {
	if err == nil {
		who, _ := r.Context().Value(credKey{}).(cred)
		s.log.Info(msg, append(args, "uid", who.uid)...)
	}
}

// Bodies of requests and responses.
type (
	nodeList struct {
		Nodes []Node `json:"nodes"`
	}
	conflictList struct {
		Conflicts []Conflict `json:"conflicts"`
	}
	brakeList struct {
		Brakes []Brake `json:"brakes"`
	}
	brakeRelease struct {
		Tree string `json:"tree"`
		Undo bool   `json:"undo"`
	}
	treeList struct {
		Trees []string `json:"trees"`
	}
	treeRequest struct {
		Tree string `json:"tree"`
	}
	removeRequest struct {
		Name string `json:"name"`
	}
	restoreRequest struct {
		Tree string `json:"tree"`
		ID   string `json:"id"`
		To   string `json:"to"` // escaped; empty: where it was
	}
	dropRequest struct {
		Tree string `json:"tree"`
		ID   string `json:"id"`
	}
	done struct {
		OK bool `json:"ok"`
	}
)

func decode(r *http.Request, into any) error {
	d := json.NewDecoder(http.MaxBytesReader(nil, r.Body, 64<<10))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("%w: %w", errBadRequest, err)
	}
	return nil
}
