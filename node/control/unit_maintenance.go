package control

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Maintenance of units: their history, snapshots, and draining a node.

// SnapshotCase begins the ID of a snapshot in the conflict store. Its name follows, up to a slash.
const SnapshotCase = "snapshot-"

// A History says when and why a unit has moved, the oldest first.
type History struct {
	Schema  string   `json:"schema"`
	Moves   []Move   `json:"moves"`
	Unasked []string `json:"unasked"` // nodes that could not be asked for their moves
}

// A Move is what one node did with a unit.
type Move struct {
	When time.Time `json:"when"` // by its clock
	Node string    `json:"node"`
	What string    `json:"what"`
}

// A Drain says whether a node is drained, and which units ran there and have not been recalled.
type Drain struct {
	On    bool       `json:"on"`
	Units []UnitName `json:"units"`
}

// A UnitName names a unit, escaped.
type UnitName struct {
	Tree string `json:"tree"`
	Unit string `json:"unit"`
}

func (s *Server) history(r *http.Request) (any, error) {
	q := r.URL.Query()
	name, err := Unescape(q.Get("unit"))
	if err != nil {
		return nil, errBadRequest
	}
	h, err := s.engine.UnitHistory(r.Context(), q.Get("tree"), name)
	h.Schema = "clsync/unit-history/1"
	each(&h.Moves, func(m *Move) { m.Node, m.What = Escape(m.Node), Printable(m.What) })
	each(&h.Unasked, func(n *string) { *n = Escape(*n) })
	return h, err
}

func (s *Server) snapshot(r *http.Request) (any, error) {
	return s.unitCommand(r, "snapshot", func(ctx context.Context, v unitRequest) error {
		return s.engine.SnapshotUnit(ctx, v.Tree, v.Unit, v.Snapshot, v.DryRun)
	})
}

func (s *Server) rollBack(r *http.Request) (any, error) {
	return s.unitCommand(r, "rollback", func(ctx context.Context, v unitRequest) error {
		return s.engine.RollBackUnit(ctx, v.Tree, v.Unit, v.Snapshot, v.DryRun)
	})
}

func (s *Server) drain(r *http.Request) (any, error) {
	var ask Drain
	if err := decode(r, &ask); err != nil {
		return nil, err
	}
	d, err := s.engine.Drain(r.Context(), ask.On)
	s.audit(r, "drain", err, "on", ask.On)
	return d, err
}

func (s *Server) recall(r *http.Request) (any, error) {
	v, err := decodeUnit(r)
	if err != nil {
		return nil, err
	}
	from, err := s.engine.RecallUnit(r.Context(), v.Tree, v.Unit)
	s.audit(r, "recalled unit", err, "tree", v.Tree, "unit", Escape(v.Unit))
	return unitRequest{Tree: v.Tree, Unit: Escape(v.Unit), Node: Escape(from)}, err
}

// UnitHistory asks when and why a unit has moved.
func (c *Client) UnitHistory(ctx context.Context, tree, unit string) (h History, err error) {
	err = c.ask(ctx, http.MethodGet, "/v1/units/history?"+url.Values{"tree": {tree}, "unit": {Escape(unit)}}.Encode(), nil, &h)
	return h, err
}

// SnapshotUnit begins to save a unit's state under a name.
func (c *Client) SnapshotUnit(ctx context.Context, tree, unit, name string, dry bool) error {
	return c.ask(ctx, http.MethodPost, "/v1/units/snapshot", unitRequest{Tree: tree, Unit: Escape(unit), Snapshot: name, DryRun: dry}, nil)
}

// RollBackUnit begins to restore a unit from a snapshot.
func (c *Client) RollBackUnit(ctx context.Context, tree, unit, name string, dry bool) error {
	return c.ask(ctx, http.MethodPost, "/v1/units/rollback", unitRequest{Tree: tree, Unit: Escape(unit), Snapshot: name, DryRun: dry}, nil)
}

// Drain makes the node refuse units, or accept them again.
func (c *Client) Drain(ctx context.Context, on bool) (d Drain, err error) {
	err = c.ask(ctx, http.MethodPost, "/v1/drain", Drain{On: on}, &d)
	return d, err
}

// RecallUnit has a unit handed over to the node, and returns the node where it ran.
func (c *Client) RecallUnit(ctx context.Context, u UnitName) (from string, err error) {
	var v unitRequest
	err = c.askBy(ctx, &c.noTimeout, http.MethodPost, "/v1/units/recall", unitRequest{Tree: u.Tree, Unit: u.Unit}, &v)
	return v.Node, err
}
