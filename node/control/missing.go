package control

import (
	"context"
	"fmt"
	"net/http"
)

// An Acceptance selects which missing contents a tree gives up.
type Acceptance string

const (
	AcceptNothing   Acceptance = ""
	AcceptOlder     Acceptance = "older"     // those that another version can replace
	AcceptDeletions Acceptance = "deletions" // also the rest: their paths are deleted everywhere
)

// Missing are paths that wait for contents which no connected node has.
type Missing struct {
	Tree     string     `json:"tree"`
	Path     string     `json:"path,omitempty"`  // the path asked about
	Alone    bool       `json:"alone,omitempty"` // no other node with the tree is connected: the likely cause
	Away     []string   `json:"away,omitempty"`  // nodes that are not connected: they may have the contents
	Accepted int64      `json:"accepted"`        // contents given up
	Waiting  int64      `json:"waiting"`         // contents still waited for
	Paths    []PathNote `json:"paths,omitempty"` // a sample of the waiting paths
}

type missingRequest struct {
	Tree   string     `json:"tree"`
	Path   string     `json:"path"` // escaped; empty: all
	Accept Acceptance `json:"accept"`
}

func (s *Server) missing(r *http.Request) (any, error) {
	var ask missingRequest
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	path, err := Unescape(ask.Path)
	if err != nil {
		return nil, fmt.Errorf("%w: path: %w", errBadRequest, err)
	}
	switch ask.Accept {
	case AcceptNothing, AcceptOlder, AcceptDeletions:
	default:
		return nil, fmt.Errorf("%w: accept: %q", errBadRequest, ask.Accept)
	}
	m, err := s.engine.Missing(r.Context(), ask.Tree, path, ask.Accept)
	if m.Accepted > 0 {
		s.audit(r, "goes on without missing contents", err, "tree", ask.Tree, "path", ask.Path, "paths", m.Accepted)
	}
	m.Path = Escape(m.Path)
	each(&m.Away, func(n *string) { *n = Escape(*n) })
	each(&m.Paths, (*PathNote).escape)
	return m, err
}

// Missing asks which paths at and beneath path (empty: the whole tree) wait for a content that no
// connected node has, and gives up the contents that accept selects.
func (c *Client) Missing(ctx context.Context, tree, path string, accept Acceptance) (m Missing, err error) {
	return m, c.ask(ctx, http.MethodPost, "/v1/missing", missingRequest{tree, Escape(path), accept}, &m)
}
