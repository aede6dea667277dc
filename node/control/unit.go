package control

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// A Unit is a part of a tree that is consistent only as a whole.
type Unit struct {
	Tree         string     `json:"tree"`
	Unit         string     `json:"unit"` // its folder beneath the root; "." is the tree as one
	UnitB64      string     `json:"unit_b64,omitempty"`
	Here         string     `json:"here"`               // "runs", "stands still", "unknown", or "-" where no program tells
	Closed       string     `json:"closed,omitempty"`   // why nothing is applied into it
	Pending      int64      `json:"pending"`            // wanted here and not landed
	PendingBytes int64      `json:"pending_bytes"`      // of these
	Undecided    int64      `json:"undecided"`          // paths with several versions
	Waiting      int64      `json:"waiting"`            // changed here, and not known yet who holds the unit
	Local        int64      `json:"local"`              // changed here while another held it; kept and not sent
	Blocked      []PathNote `json:"blocked"`            // some of what cannot land
	Held         string     `json:"held,omitempty"`     // why nothing is applied into it on any node, or by an operator's word here
	Sides        []UnitSide `json:"sides,omitempty"`    // of one that is split and not decided
	LastRun      *UnitRun   `json:"last_run,omitempty"` // handover or checkpoint, under way or over
	Lease        *Lease     `json:"lease,omitempty"`    // where the tree has leases
	Seconds      float64    `json:"seconds"`            // age of the oldest change that is known here and has not landed
	Behind       Behind     `json:"behind"`
	Decisions    []Decision `json:"decisions"` // the latest split brains of it, the latest first; the same on all nodes
}

// A Lease says who holds a unit, as far as this node knows.
type Lease struct {
	Here       bool    `json:"here"`             // this node does
	Holder     string  `json:"holder,omitempty"` // its name; empty: nobody that is known here
	Epoch      uint64  `json:"epoch"`            // the latest that is known here
	Seconds    float64 `json:"seconds"`          // until it ends if it is not renewed
	Alone      bool    `json:"alone,omitempty"`  // held without a majority, until it is yielded
	Losing     bool    `json:"losing,omitempty"` // it cannot be renewed; what runs is being stopped
	Rival      string  `json:"rival,omitempty"`  // another node that holds it too
	RivalEpoch uint64  `json:"rival_epoch,omitempty"`
}

// A ClaimAsk says how a unit is to be claimed.
type ClaimAsk struct {
	Alone   bool `json:"alone,omitempty"`   // without a majority if need be
	Stopped bool `json:"stopped,omitempty"` // nothing runs in it, whatever its program says
	DryRun  bool `json:"dry_run,omitempty"` // say whether it would be granted, and claim nothing
}

// A YieldAsk says how a unit is to be let go.
type YieldAsk struct {
	Stopped bool `json:"stopped,omitempty"` // nothing runs in it, whatever its program says
	DryRun  bool `json:"dry_run,omitempty"` // say whether it is held here, and let nothing go
}

// Claimed is a claim that succeeded.
type Claimed struct {
	Schema       string         `json:"schema"`
	Tree         string         `json:"tree"`
	Unit         string         `json:"unit"`
	DryRun       bool           `json:"dry_run"` // it would have
	Epoch        uint64         `json:"epoch"`
	Alone        bool           `json:"alone"`         // without a majority: another node may hold it too
	Pending      int64          `json:"pending"`       // paths changed elsewhere that have not landed here
	PendingBytes int64          `json:"pending_bytes"` // of these
	Point        *StartingPoint `json:"point,omitempty"`
	Absent       []Absence      `json:"absent"` // nodes that could not be asked
}

// An Absence is a node that cannot be asked: what it changed last may be missing here.
type Absence struct {
	Node  string     `json:"node"`
	Since *time.Time `json:"since,omitempty"` // its last session ended; nil: before the daemon began
}

// Yielded is a unit that was let go.
type Yielded struct {
	Schema string `json:"schema"`
	Tree   string `json:"tree"`
	Unit   string `json:"unit"`
	DryRun bool   `json:"dry_run"`          // nothing was let go
	Held   bool   `json:"held"`             // it was held here before
	Landed string `json:"landed,omitempty"` // a node on whose disk all of it is as it was here
}

// A UnitSide is a node that has changed a unit apart from others, which have as well.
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
	unitVerb struct {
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
	all, err := s.engine.Units(r.Context(), r.URL.Query().Get("tree"))
	each(&all, (*Unit).escape)
	return unitList{all}, err
}

func (s *Server) lastRun(r *http.Request) (any, error) {
	q := r.URL.Query()
	name, err := Unescape(q.Get("unit"))
	if err != nil {
		return nil, errAsk
	}
	run, err := s.engine.LastRun(r.Context(), q.Get("tree"), name)
	if run != nil {
		run.escape()
	}
	return lastRun{run}, err
}

func (s *Server) handOver(r *http.Request) (any, error) {
	return s.unitVerb(r, "handover", func(ctx context.Context, v unitVerb) error {
		return s.engine.HandOver(ctx, v.Tree, v.Unit, v.Node, v.DryRun)
	})
}

func (s *Server) checkpoint(r *http.Request) (any, error) {
	return s.unitVerb(r, "checkpoint", func(ctx context.Context, v unitVerb) error {
		return s.engine.Checkpoint(ctx, v.Tree, v.Unit, v.DryRun)
	})
}

func (s *Server) holdUnit(r *http.Request) (any, error) {
	return s.unitVerb(r, "hold", func(ctx context.Context, v unitVerb) error {
		return s.engine.HoldUnit(ctx, v.Tree, v.Unit, v.On)
	})
}

func (s *Server) resolveUnit(r *http.Request) (any, error) {
	return s.unitVerb(r, "resolve", func(ctx context.Context, v unitVerb) error {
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
		s.note(r, "claimed unit", err, "tree", v.Tree, "unit", Escape(v.Unit), "epoch", c.Epoch, "alone", v.Claim.Alone)
	}
	c.Schema, c.Unit = "clsync/unit-claim/1", Escape(c.Unit)
	each(&c.Absent, func(a *Absence) { a.Node = Escape(a.Node) })
	return c, err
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
		s.note(r, "yielded unit", err, "tree", v.Tree, "unit", Escape(v.Unit))
	}
	y.Schema, y.Unit, y.Landed = "clsync/unit-yield/1", Escape(y.Unit), Escape(y.Landed)
	return y, err
}

func decodeUnit(r *http.Request) (v unitVerb, err error) {
	if err := decode(r, &v); err != nil {
		return v, err
	}
	if v.Unit, err = Unescape(v.Unit); err != nil {
		return v, errAsk
	}
	return v, nil
}

func (s *Server) unitVerb(r *http.Request, name string, f func(context.Context, unitVerb) error) (any, error) {
	v, err := decodeUnit(r)
	if err != nil {
		return nil, err
	}
	err = f(r.Context(), v)
	if !v.DryRun {
		s.note(r, name+" begun", err, "tree", v.Tree, "unit", Escape(v.Unit), "peer", Escape(v.Node))
	}
	return done{true}, err
}

// Units asks for the units of a tree, or of all.
func (c *Client) Units(ctx context.Context, tree string) ([]Unit, error) {
	var l unitList
	err := c.ask(ctx, http.MethodGet, "/v1/units?"+url.Values{"tree": {tree}}.Encode(), nil, &l)
	return l.Units, err
}

// LastRun asks how the latest handover or checkpoint of a unit goes, or went.
func (c *Client) LastRun(ctx context.Context, tree, unit string) (*UnitRun, error) {
	var l lastRun
	err := c.ask(ctx, http.MethodGet, "/v1/units/run?"+url.Values{"tree": {tree}, "unit": {Escape(unit)}}.Encode(), nil, &l)
	return l.Run, err
}

// HandOver begins to move what runs in a unit to another node.
func (c *Client) HandOver(ctx context.Context, tree, unit, node string, dry bool) error {
	return c.ask(ctx, http.MethodPost, "/v1/units/handover", unitVerb{Tree: tree, Unit: Escape(unit), Node: node, DryRun: dry}, nil)
}

// Checkpoint begins to make one consistent state of a unit on all peers.
func (c *Client) Checkpoint(ctx context.Context, tree, unit string, dry bool) error {
	return c.ask(ctx, http.MethodPost, "/v1/units/checkpoint", unitVerb{Tree: tree, Unit: Escape(unit), DryRun: dry}, nil)
}

// ClaimUnit makes the node the holder of a unit. It takes as long as that takes to land.
func (c *Client) ClaimUnit(ctx context.Context, tree, unit string, a ClaimAsk) (Claimed, error) {
	var got Claimed
	err := c.askBy(ctx, &c.patient, http.MethodPost, "/v1/units/claim", unitVerb{Tree: tree, Unit: Escape(unit), Claim: &a}, &got)
	return got, err
}

// YieldUnit lets a unit go that the node holds.
func (c *Client) YieldUnit(ctx context.Context, tree, unit string, a YieldAsk) (Yielded, error) {
	var got Yielded
	err := c.askBy(ctx, &c.patient, http.MethodPost, "/v1/units/yield", unitVerb{Tree: tree, Unit: Escape(unit), Yield: &a}, &got)
	return got, err
}

// HoldUnit holds a unit on this node, or lets it go on.
func (c *Client) HoldUnit(ctx context.Context, tree, unit string, on bool) error {
	return c.ask(ctx, http.MethodPost, "/v1/units/hold", unitVerb{Tree: tree, Unit: Escape(unit), On: on}, nil)
}

// ResolveUnit decides whose variant a split unit becomes.
func (c *Client) ResolveUnit(ctx context.Context, tree, unit, winner string, dry bool) error {
	return c.askBy(ctx, &c.patient, http.MethodPost, "/v1/units/resolve", unitVerb{Tree: tree, Unit: Escape(unit), Node: winner, DryRun: dry}, nil)
}
