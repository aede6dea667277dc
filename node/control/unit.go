package control

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// A Unit is a part of a tree that is consistent only as a whole.
type Unit struct {
	Tree         string     `json:"tree"`
	Unit         string     `json:"unit"` // its folder beneath the root; "." is the tree as one
	UnitB64      string     `json:"unit_b64,omitempty"`
	Here         string     `json:"here"`               // "runs", "stands still", "unknown", or "-" where no program tells
	Closed       string     `json:"closed,omitempty"`   // why nothing is applied into it
	Pending      int64      `json:"pending"`            // paths wanted here and not yet applied
	PendingBytes int64      `json:"pending_bytes"`      // of these
	Undecided    int64      `json:"undecided"`          // paths with several versions
	Waiting      int64      `json:"waiting"`            // paths changed here while the unit's holder is unknown
	Local        int64      `json:"local"`              // paths changed here while another node held the unit; kept and not sent
	Blocked      []PathNote `json:"blocked"`            // a sample of the paths that cannot be applied
	Held         string     `json:"held,omitempty"`     // why the unit is blocked: on all nodes by a split, or here by an operator's hold
	Sides        []UnitSide `json:"sides,omitempty"`    // the sides of an undecided split
	LastRun      *UnitRun   `json:"last_run,omitempty"` // handover or checkpoint, under way or over
	Lease        *Lease     `json:"lease,omitempty"`    // where the tree has leases
	Seconds      float64    `json:"seconds"`            // age of the oldest change that is known here but not applied
	Behind       Behind     `json:"behind"`
	Decisions    []Decision `json:"decisions"` // the latest split brains of it, the latest first; the same on all nodes
}

// A Lease says who holds a unit, as far as this node knows.
type Lease struct {
	Here       bool    `json:"here"`             // this node holds it
	Holder     string  `json:"holder,omitempty"` // empty if no holder is known here
	Epoch      uint64  `json:"epoch"`            // the latest that is known here
	Seconds    float64 `json:"seconds"`          // until it ends if it is not renewed
	Alone      bool    `json:"alone,omitempty"`  // held without a majority, until it is yielded
	Losing     bool    `json:"losing,omitempty"` // it cannot be renewed; what runs is being stopped
	Rival      string  `json:"rival,omitempty"`  // another node that holds it too
	RivalEpoch uint64  `json:"rival_epoch,omitempty"`
}

// A ClaimAsk says how a unit is to be claimed.
type ClaimAsk struct {
	Alone    bool `json:"alone,omitempty"`    // without a majority if need be
	Stopped  bool `json:"stopped,omitempty"`  // the unit does not run, whatever its hook says
	DryRun   bool `json:"dry_run,omitempty"`  // say whether it would be granted, and claim nothing
	Outdated bool `json:"outdated,omitempty"` // even if changes of a connected node cannot land
}

// A YieldAsk says how a unit's lease is to be released.
type YieldAsk struct {
	Stopped bool `json:"stopped,omitempty"` // the unit does not run, whatever its hook says
	DryRun  bool `json:"dry_run,omitempty"` // only report whether it is held here
}

// Claimed is a claim that succeeded.
type Claimed struct {
	Schema       string         `json:"schema"`
	Tree         string         `json:"tree"`
	Unit         string         `json:"unit"`
	DryRun       bool           `json:"dry_run"` // nothing was claimed
	Epoch        uint64         `json:"epoch"`
	Alone        bool           `json:"alone"`         // without a majority: another node may hold it too
	Pending      int64          `json:"pending"`       // paths changed elsewhere and not yet applied here
	PendingBytes int64          `json:"pending_bytes"` // of these
	Point        *StartingPoint `json:"point,omitempty"`
	Absent       []Absence      `json:"absent"`            // nodes that could not be asked
	Unheard      []Unheard      `json:"unheard,omitempty"` // connected nodes that may have changes which they have not recorded
}

// An Absence is a disconnected node. Its last changes may not have arrived here.
type Absence struct {
	Node  string     `json:"node"`
	Since *time.Time `json:"since,omitempty"` // end of its last session; nil: before the daemon started
}

// Yielded is the result of releasing a unit's lease.
type Yielded struct {
	Schema    string `json:"schema"`
	Tree      string `json:"tree"`
	Unit      string `json:"unit"`
	DryRun    bool   `json:"dry_run"`          // nothing was released
	Held      bool   `json:"held"`             // it was held here before
	AppliedOn string `json:"landed,omitempty"` // a node that has applied all of the unit
}

// A UnitSide is one side of a split unit.
type UnitSide struct {
	Node    string    `json:"node"`
	Changes int64     `json:"changes"` // paths
	Latest  time.Time `json:"latest"`  // by its own clock
}

// A Decision says whose variant a unit became.
type Decision struct {
	When   time.Time `json:"when"` // by the clock of the node that decided
	Case   string    `json:"case"` // names its facts in the state folder of that node
	By     string    `json:"by"`
	Winner string    `json:"winner"`
	Why    string    `json:"why"`
}

// A UnitRun is one handover or checkpoint.
type UnitRun struct {
	Verb    string    `json:"verb"`
	Tree    string    `json:"tree"`
	Unit    string    `json:"unit"`
	Peer    string    `json:"peer,omitempty"`
	Began   time.Time `json:"began"`
	Running bool      `json:"running"`
	Seconds float64   `json:"seconds"` // once it is over
	Error   string    `json:"error,omitempty"`
	Phases  []Phase   `json:"phases"`
}

// A Phase is a part of a UnitRun.
type Phase struct {
	Name    string  `json:"name"`
	Done    bool    `json:"done"`
	Seconds float64 `json:"seconds"` // once it is done
	Error   string  `json:"error,omitempty"`
}

func (u *Unit) escape() {
	u.UnitB64, u.Unit = b64(u.Unit), Escape(u.Unit)
	u.Closed, u.Held = Printable(u.Closed), Printable(u.Held)
	u.Behind.escape()
	each(&u.Sides, func(s *UnitSide) { s.Node = Escape(s.Node) })
	each(&u.Blocked, (*PathNote).escape)
	each(&u.Decisions, func(d *Decision) { d.By, d.Winner, d.Why = Escape(d.By), Escape(d.Winner), Printable(d.Why) })
	if u.LastRun != nil {
		u.LastRun.escape()
	}
	if u.Lease != nil {
		u.Lease.Holder, u.Lease.Rival = Escape(u.Lease.Holder), Escape(u.Lease.Rival)
	}
}

func (r *UnitRun) escape() {
	r.Unit, r.Peer, r.Error = Escape(r.Unit), Escape(r.Peer), Printable(r.Error)
	each(&r.Phases, func(p *Phase) { p.Error = Printable(p.Error) })
}

type (
	unitList struct {
		Units []Unit `json:"units"`
	}
	lastRun struct {
		Run *UnitRun `json:"run"`
	}
	vacancy struct {
		Waited bool `json:"waited"`
	}
	unitRequest struct {
		Tree     string `json:"tree"` // empty: the one that has the unit
		Unit     string `json:"unit"` // escaped
		Node     string `json:"node,omitempty"`
		Snapshot string `json:"snapshot,omitempty"`

		On     bool      `json:"on,omitempty"`
		DryRun bool      `json:"dry_run,omitempty"` // of handover, checkpoint and resolve
		Claim  *ClaimAsk `json:"claim,omitempty"`
		Yield  *YieldAsk `json:"yield,omitempty"`
	}
)

func (s *Server) units(r *http.Request) (any, error) {
	q := r.URL.Query()
	name, err := Unescape(q.Get("unit"))
	if err != nil {
		return nil, errBadRequest
	}
	all, err := s.engine.Units(r.Context(), q.Get("tree"), name)
	each(&all, (*Unit).escape)
	return unitList{all}, err
}

func (s *Server) lastRun(r *http.Request) (any, error) {
	q := r.URL.Query()
	name, err := Unescape(q.Get("unit"))
	if err != nil {
		return nil, errBadRequest
	}
	run, err := s.engine.LastRun(r.Context(), q.Get("tree"), name)
	if run != nil {
		run.escape()
	}
	return lastRun{run}, err
}

func (s *Server) handOver(r *http.Request) (any, error) {
	return s.unitCommand(r, "handover", func(ctx context.Context, v unitRequest) error {
		return s.engine.HandOver(ctx, v.Tree, v.Unit, v.Node, v.DryRun)
	})
}

func (s *Server) checkpoint(r *http.Request) (any, error) {
	return s.unitCommand(r, "checkpoint", func(ctx context.Context, v unitRequest) error {
		return s.engine.Checkpoint(ctx, v.Tree, v.Unit, v.DryRun)
	})
}

func (s *Server) holdUnit(r *http.Request) (any, error) {
	v, err := decodeUnit(r)
	if err != nil {
		return nil, err
	}
	what := "unhold begun"
	if v.On {
		what = "hold begun"
	}
	err = s.engine.HoldUnit(r.Context(), v.Tree, v.Unit, v.On)
	s.audit(r, what, err, "tree", v.Tree, "unit", Escape(v.Unit))
	return done{true}, err
}

func (s *Server) resolveUnit(r *http.Request) (any, error) {
	return s.unitCommand(r, "resolve", func(ctx context.Context, v unitRequest) error {
		return s.engine.ResolveUnit(ctx, v.Tree, v.Unit, v.Node, v.DryRun)
	})
}

func (s *Server) claim(r *http.Request) (any, error) {
	v, err := decodeUnit(r)
	if err != nil {
		return nil, err
	}
	if v.Claim == nil {
		v.Claim = &ClaimAsk{}
	}
	c, err := s.engine.ClaimUnit(r.Context(), v.Tree, v.Unit, *v.Claim)
	if !c.DryRun {
		s.audit(r, "claimed unit", err, "tree", c.Tree, "unit", Escape(v.Unit), "epoch", c.Epoch, "alone", c.Alone)
	}
	c.Schema, c.Unit = "clsync/unit-claim/1", Escape(c.Unit)
	each(&c.Absent, func(a *Absence) { a.Node = Escape(a.Node) })
	return c, err
}

func (s *Server) awaitVacancy(r *http.Request) (any, error) {
	v, err := decodeUnit(r)
	if err != nil {
		return nil, err
	}
	waited, err := s.engine.AwaitVacancy(r.Context(), v.Tree, v.Unit)
	return vacancy{waited}, err
}

func (s *Server) yieldUnit(r *http.Request) (any, error) {
	v, err := decodeUnit(r)
	if err != nil {
		return nil, err
	}
	if v.Yield == nil {
		v.Yield = &YieldAsk{}
	}
	y, err := s.engine.YieldUnit(r.Context(), v.Tree, v.Unit, *v.Yield)
	if !y.DryRun {
		s.audit(r, "yielded unit", err, "tree", y.Tree, "unit", Escape(v.Unit))
	}
	y.Schema, y.Unit, y.AppliedOn = "clsync/unit-yield/1", Escape(y.Unit), Escape(y.AppliedOn)
	return y, err
}

func decodeUnit(r *http.Request) (v unitRequest, err error) {
	if err := decode(r, &v); err != nil {
		return v, err
	}
	if v.Unit, err = Unescape(v.Unit); err != nil {
		return v, errBadRequest
	}
	return v, nil
}

func (s *Server) unitCommand(r *http.Request, name string, f func(context.Context, unitRequest) error) (any, error) {
	v, err := decodeUnit(r)
	if err != nil {
		return nil, err
	}
	err = f(r.Context(), v)
	if !v.DryRun {
		s.audit(r, name+" begun", err, "tree", v.Tree, "unit", Escape(v.Unit), "peer", Escape(v.Node))
	}
	return done{true}, err
}

// Units asks for the units of a tree, or of all.
func (c *Client) Units(ctx context.Context, tree string) ([]Unit, error) {
	var l unitList
	err := c.ask(ctx, http.MethodGet, "/v1/units?"+url.Values{"tree": {tree}}.Encode(), nil, &l)
	return l.Units, err
}

// UnitsNamed is Units for one name. It spares the daemon the hooks of all other units.
func (c *Client) UnitsNamed(ctx context.Context, tree, unit string) ([]Unit, error) {
	var l unitList
	err := c.ask(ctx, http.MethodGet, "/v1/units?"+url.Values{"tree": {tree}, "unit": {Escape(unit)}}.Encode(), nil, &l)
	return slices.DeleteFunc(l.Units, func(u Unit) bool { return u.Unit != Escape(unit) }), err // the first release lists all
}

// LastRun asks how the latest handover or checkpoint of a unit goes, or went.
func (c *Client) LastRun(ctx context.Context, tree, unit string) (*UnitRun, error) {
	var l lastRun
	err := c.ask(ctx, http.MethodGet, "/v1/units/run?"+url.Values{"tree": {tree}, "unit": {Escape(unit)}}.Encode(), nil, &l)
	return l.Run, err
}

// HandOver begins to move what runs in a unit to another node.
func (c *Client) HandOver(ctx context.Context, tree, unit, node string, dry bool) error {
	return c.ask(ctx, http.MethodPost, "/v1/units/handover", unitRequest{Tree: tree, Unit: Escape(unit), Node: node, DryRun: dry}, nil)
}

// Checkpoint begins to make one consistent state of a unit on all peers.
func (c *Client) Checkpoint(ctx context.Context, tree, unit string, dry bool) error {
	return c.ask(ctx, http.MethodPost, "/v1/units/checkpoint", unitRequest{Tree: tree, Unit: Escape(unit), DryRun: dry}, nil)
}

// ClaimUnit makes the node the holder of a unit. It waits until the unit's pending changes are applied.
func (c *Client) ClaimUnit(ctx context.Context, tree, unit string, a ClaimAsk) (Claimed, error) {
	var got Claimed
	err := c.askBy(ctx, &c.noTimeout, http.MethodPost, "/v1/units/claim", unitRequest{Tree: tree, Unit: Escape(unit), Claim: &a}, &got)
	return got, err
}

// AwaitVacancy waits while the node knows that another holds a unit, and reports whether it had to. A daemon of the first release fails.
func (c *Client) AwaitVacancy(ctx context.Context, tree, unit string) (waited bool, err error) {
	var v vacancy
	err = c.askBy(ctx, &c.noTimeout, http.MethodPost, "/v1/units/await", unitRequest{Tree: tree, Unit: Escape(unit)}, &v)
	return v.Waited, err
}

// YieldUnit releases the node's lease of a unit.
func (c *Client) YieldUnit(ctx context.Context, tree, unit string, a YieldAsk) (Yielded, error) {
	var got Yielded
	err := c.askBy(ctx, &c.noTimeout, http.MethodPost, "/v1/units/yield", unitRequest{Tree: tree, Unit: Escape(unit), Yield: &a}, &got)
	return got, err
}

// HoldUnit sets or lifts an operator's hold of a unit on this node.
func (c *Client) HoldUnit(ctx context.Context, tree, unit string, on bool) error {
	return c.askBy(ctx, &c.noTimeout, http.MethodPost, "/v1/units/hold", unitRequest{Tree: tree, Unit: Escape(unit), On: on}, nil)
}

// ResolveUnit decides whose variant a split unit becomes.
func (c *Client) ResolveUnit(ctx context.Context, tree, unit, winner string, dry bool) error {
	return c.askBy(ctx, &c.noTimeout, http.MethodPost, "/v1/units/resolve", unitRequest{Tree: tree, Unit: Escape(unit), Node: winner, DryRun: dry}, nil)
}
