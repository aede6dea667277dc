package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/clsync/clsync/signature/clock"
)

// A Verification is the result of comparing a tree on all its nodes.
type Verification struct {
	Tree        string         `json:"tree"`
	Path        string         `json:"path,omitempty"` // top of the compared subtree; empty: the whole tree
	PathB64     string         `json:"path_b64,omitempty"`
	Deep        bool           `json:"deep"`
	Seconds     float64        `json:"seconds"`
	Nodes       []VerifiedNode `json:"nodes"`
	Differences []Difference   `json:"differences"`
	More        bool           `json:"more"` // there are more differences than these
}

// A VerifiedNode is a node that has the tree.
type VerifiedNode struct {
	Name        string `json:"name"`
	Unreachable string `json:"unreachable,omitempty"` // why it could not be compared
	Paths       int64  `json:"paths"`
	Bytes       int64  `json:"bytes"` // read again
	More        bool   `json:"more"`  // the node has more pending or stuck paths than it reported
}

// A Difference is what is the matter with a path on one node. docs/verify.md lists the
// kinds.
type Difference struct {
	Path    string `json:"path"`
	PathB64 string `json:"path_b64,omitempty"` // filled in by escape
	Node    string `json:"node"`
	With    string `json:"with,omitempty"` // the other node of the two
	Kind    string `json:"kind"`
	Passing bool   `json:"passing"` // probably transient, not damage
	Reason  string `json:"reason"`
}

// Same tells whether all differences are transient.
func (v Verification) Same() bool {
	for _, d := range v.Differences {
		if !d.Passing {
			return false
		}
	}
	return true
}

// Alone tells whether there was no other node to compare with.
func (v Verification) Alone() bool {
	compared := 0
	for _, n := range v.Nodes {
		if n.Unreachable == "" {
			compared++
		}
	}
	return compared < 2
}

// Whole tells whether all nodes were compared, more than one, and nothing was under way.
func (v Verification) Whole() bool {
	if v.Alone() {
		return false
	}
	for _, n := range v.Nodes {
		if n.Unreachable != "" || n.More {
			return false
		}
	}
	for _, d := range v.Differences {
		if d.Passing {
			return false
		}
	}
	return !v.More
}

// VerifyProgress is how far a verification has got with reading.
type VerifyProgress struct {
	Paths int64 `json:"paths"`
	Bytes int64 `json:"bytes"`
}

func (v *Verification) escape() {
	v.PathB64, v.Path = b64(v.Path), Escape(v.Path)
	each(&v.Nodes, func(n *VerifiedNode) { n.Name, n.Unreachable = Escape(n.Name), Printable(n.Unreachable) })
	each(&v.Differences, func(d *Difference) {
		d.PathB64, d.Path = b64(d.Path), Escape(d.Path)
		d.Node, d.With, d.Reason = Escape(d.Node), Escape(d.With), Printable(d.Reason)
	})
}

type (
	pathRequest struct {
		Tree string `json:"tree"`
		Path string `json:"path"` // escaped
		Deep bool   `json:"deep,omitempty"`
	}
	// verifyLine is one line of the answer; the last one has Result or Error.
	verifyLine struct {
		Progress *VerifyProgress `json:"progress,omitempty"`
		Result   *Verification   `json:"result,omitempty"`
		Error    string          `json:"error,omitempty"`
		Code     int             `json:"code,omitempty"`
	}
)

func (s *Server) repair(r *http.Request) (any, error) {
	var ask pathRequest
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	path, err := Unescape(ask.Path)
	if err != nil {
		return nil, fmt.Errorf("%w: path: %w", errBadRequest, err)
	}
	err = s.engine.Repair(r.Context(), ask.Tree, path)
	s.audit(r, "repaired", err, "tree", ask.Tree, "path", ask.Path)
	return done{true}, err
}

// verify streams its answer line by line. It may take hours, and ends when the caller disconnects.
func (s *Server) verify(w http.ResponseWriter, r *http.Request) {
	var ask pathRequest
	err := decode(r, &ask)
	if err == nil {
		if ask.Path, err = Unescape(ask.Path); err != nil {
			err = fmt.Errorf("%w: path: %w", errBadRequest, err)
		}
	}
	if err != nil {
		fail(w, err)
		return
	}
	rc := http.NewResponseController(w)
	out := json.NewEncoder(w)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	var last time.Time
	say := func(l verifyLine) {
		// A caller that does not read within the timeout counts as disconnected.
		if errors.Join(rc.SetWriteDeadline(clock.Now().Add(requestTimeout)), out.Encode(l), rc.Flush()) != nil {
			cancel()
		}
	}
	v, err := s.engine.Verify(ctx, ask.Tree, ask.Path, ask.Deep, func(p VerifyProgress) {
		if now := clock.Now(); now.Sub(last) > 500*time.Millisecond {
			last = now
			say(verifyLine{Progress: &p})
		}
	})
	if err != nil {
		say(verifyLine{Error: Printable(err.Error()), Code: codeOf(err)})
		return
	}
	v.escape()
	say(verifyLine{Result: &v})
}

// Repair restores the recorded content of a file that the disk has corrupted.
func (c *Client) Repair(ctx context.Context, tree, path string) error {
	resp, err := c.send(ctx, &c.noTimeout, http.MethodPost, "/v1/repair", pathRequest{Tree: tree, Path: Escape(path)})
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// Verify compares a tree on all its nodes, without a timeout. With deep, progress reports how much was read.
func (c *Client) Verify(ctx context.Context, tree, path string, deep bool, progress func(VerifyProgress)) (v Verification, err error) {
	resp, err := c.send(ctx, &c.noTimeout, http.MethodPost, "/v1/verify", pathRequest{tree, Escape(path), deep})
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	for d := json.NewDecoder(resp.Body); ; {
		var l verifyLine
		switch err := d.Decode(&l); {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return v, fmt.Errorf("%w any more: it has ended meanwhile", ErrUnreachable)
		case err != nil:
			return v, err
		case l.Error != "":
			return v, errorOf(l.Error, l.Code)
		case l.Result != nil:
			return *l.Result, nil
		case l.Progress != nil:
			progress(*l.Progress)
		}
	}
}
