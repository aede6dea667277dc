package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// ErrUnreachable is returned where no daemon answers.
var ErrUnreachable = errors.New("no clsync daemon answers")

// A Client asks the daemon behind a socket.
type Client struct {
	http      http.Client
	noTimeout http.Client // for requests that may take hours
}

// NewClient returns a client. It does not connect before the first request.
func NewClient(socket string) *Client {
	transport := &http.Transport{
		// Most programs send one request, and an idle connection would occupy one of the server's slots.
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			c, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "unix", socket)
			switch {
			case errors.Is(err, fs.ErrPermission):
				return nil, fmt.Errorf("%w: %w", ErrDenied, err)
			case err != nil:
				return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
			}
			return c, nil
		},
	}
	return &Client{http: http.Client{Timeout: requestTimeout + 10*time.Second, Transport: transport}, noTimeout: http.Client{Transport: transport}}
}

// Status asks for the node's status.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	return s, c.ask(ctx, http.MethodGet, "/v1/status", nil, &s)
}

// Nodes asks for all nodes of the cluster.
func (c *Client) Nodes(ctx context.Context) ([]Node, error) {
	var l nodeList
	err := c.ask(ctx, http.MethodGet, "/v1/nodes", nil, &l)
	return l.Nodes, err
}

// Conflicts asks for the kept states of a tree, or of all, whose IDs begin with prefix.
func (c *Client) Conflicts(ctx context.Context, tree, prefix string) ([]Conflict, error) {
	var l conflictList
	plain, _, _ := strings.Cut(prefix, `\`) // the daemon has its IDs unescaped, and an older one sends all
	err := c.ask(ctx, http.MethodGet, "/v1/conflicts?"+url.Values{"tree": {tree}, "prefix": {plain}}.Encode(), nil, &l)
	return slices.DeleteFunc(l.Conflicts, func(k Conflict) bool { return !strings.HasPrefix(k.ID, prefix) }), err
}

// Brakes asks for the braked deletions of a tree, or of all trees.
func (c *Client) Brakes(ctx context.Context, tree string) ([]Brake, error) {
	var l brakeList
	err := c.ask(ctx, http.MethodGet, "/v1/brakes?"+url.Values{"tree": {tree}}.Encode(), nil, &l)
	return l.Brakes, err
}

// ReleaseBrake applies the braked deletions of a tree or, with undo, restores the paths on all nodes.
func (c *Client) ReleaseBrake(ctx context.Context, tree string, undo bool) (b Brake, err error) {
	by := &c.http
	if undo {
		by = &c.noTimeout
	}
	return b, c.askBy(ctx, by, http.MethodPost, "/v1/brakes/release", brakeRelease{tree, undo}, &b)
}

// RemoveNode takes a node out of the cluster for good.
func (c *Client) RemoveNode(ctx context.Context, name string) error {
	return c.ask(ctx, http.MethodPost, "/v1/nodes/remove", removeRequest{name}, nil)
}

// JoinAlone lets a tree that has lost its index go on without the others.
func (c *Client) JoinAlone(ctx context.Context, tree string) error {
	return c.ask(ctx, http.MethodPost, "/v1/join/alone", treeRequest{tree}, nil)
}

// AcceptFolder lets a stopped tree go on with the folder that is at its path now.
func (c *Client) AcceptFolder(ctx context.Context, tree string) error {
	return c.ask(ctx, http.MethodPost, "/v1/accept", treeRequest{tree}, nil)
}

// Resync compares a tree with all peers, or all trees if tree is empty, and returns
// which ones.
func (c *Client) Resync(ctx context.Context, tree string) ([]string, error) {
	var l treeList
	err := c.ask(ctx, http.MethodPost, "/v1/resync", treeRequest{tree}, &l)
	return l.Trees, err
}

// Restore puts a kept state back into its tree.
func (c *Client) Restore(ctx context.Context, tree, id, to string) error {
	return c.askBy(ctx, &c.noTimeout, http.MethodPost, "/v1/conflicts/restore", restoreRequest{tree, id, Escape(to)}, nil)
}

// Drop removes a kept state for good.
func (c *Client) Drop(ctx context.Context, tree, id string) error {
	return c.ask(ctx, http.MethodPost, "/v1/conflicts/drop", dropRequest{tree, id}, nil)
}

// ask does one request. into may be nil.
func (c *Client) ask(ctx context.Context, method, path string, body, into any) error {
	return c.askBy(ctx, &c.http, method, path, body, into)
}

func (c *Client) askBy(ctx context.Context, by *http.Client, method, path string, body, into any) (err error) {
	resp, err := c.send(ctx, by, method, path, body)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	if into == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(into)
}

// send sends a request and returns the response. Any status but 200 becomes an error.
func (c *Client) send(ctx context.Context, by *http.Client, method, path string, body any) (*http.Response, error) {
	var b bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&b).Encode(body); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://clsync"+path, &b)
	if err != nil {
		return nil, err
	}
	resp, err := by.Do(req)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok { // its text would name a host that does not exist
			err = u.Err
		}
		if !errors.Is(err, ErrDenied) && !errors.Is(err, ErrUnreachable) {
			err = fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.Join(responseError(resp), resp.Body.Close())
	}
	return resp, nil
}

// A remoteError is the daemon's error text, wrapping the sentinel that belongs to its HTTP status.
type remoteError struct {
	msg string
	is  error
}

func (r remoteError) Error() string { return r.msg }
func (r remoteError) Unwrap() error { return r.is }

func responseError(resp *http.Response) error {
	text, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		return err
	}
	var f failure
	if json.Unmarshal(text, &f) != nil || f.Error == "" {
		f.Error = "the daemon answered " + resp.Status
	}
	return errorOf(f.Error, resp.StatusCode)
}

func errorOf(msg string, code int) error {
	r := remoteError{msg: msg}
	for _, c := range codes {
		if code == c.code {
			r.is = c.err
		}
	}
	return r
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }
