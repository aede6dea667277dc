package session

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/trust"
)

// Bounds of the protocol.
const (
	MaxPayload = 1 << 20  // of a frame that Send takes, and of Config.Hello
	MaxHeader  = 32 << 10 // of a stream
	MaxReason  = 1 << 10  // of a text that says why
)

var (
	// ErrFull is returned by Send when the peer does not take what is queued.
	ErrFull = errors.New("queue to the peer is full")
	// ErrDisconnected is returned where the peer has no session, or no longer.
	ErrDisconnected = errors.New("peer is gone")
	// ErrDead ends a session on which nothing was received for DeadAfter.
	ErrDead = errors.New("nothing heard from the peer")
	// ErrFrame is returned for bytes that are not of the protocol.
	ErrFrame = errors.New("malformed frame")
	// ErrDropped is the reason of a session that Drop ended.
	ErrDropped = errors.New("session was dropped")
	// ErrReplaced is why a session ended when a newer one took its place.
	ErrReplaced = errors.New("a newer session took its place")
	// ErrRefusesUs is reported when a peer does not accept us.
	ErrRefusesUs = errors.New("peer refuses us")
)

// Config says how a Hub works. Zero fields are set to the default.
type Config struct {
	Identity *trust.Identity
	Nodes    *trust.Nodes
	Listen   string // host:port; the host empty for all, the port 0 for any
	// Hello returns the payload for the peer's Up event, at most MaxPayload. protocol is one of the
	// ALPN names in package trust. It is called from many goroutines, once per handshake.
	Hello func(protocol string) []byte
	// Admits may refuse a node that has a valid key; met: Nodes has it. Met is told of each node
	// that is added to Nodes. Both may be nil, and must not wait.
	Admits func(p Peer, met bool) error
	Met    func(Peer)
	Logger *slog.Logger

	DeadAfter        time.Duration // 5 s
	HandshakeTimeout time.Duration // 5 s, for TLS and again for the hello
	BackoffMin       time.Duration // 200 ms: before the second dial of an address
	BackoffMax       time.Duration // 30 s
	Quarantine       time.Duration // 2 s after the first Drop; doubles, up to 5 minutes

	QueueFrames int // 4096 per peer
	QueueBytes  int // 8 MiB per peer
	MaxPeers    int // 256

	MaxPending int // 64 connections in the handshake, plus as many from members
	PerAddress int // 16 of these from one address
	PerSecond  int // 50 new connections from one address that no member uses

	MaxStreams  int           // 64 per peer and direction
	IdleStreams int           // 4 connections kept per peer for the next stream
	IdleFor     time.Duration // 30 s; the first connection to become idle may be kept up to twice as long
}

func def[T int | time.Duration](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}

func (c *Config) defaults() {
	def(&c.DeadAfter, 5*time.Second)
	def(&c.HandshakeTimeout, 5*time.Second)
	def(&c.BackoffMin, 200*time.Millisecond)
	def(&c.BackoffMax, 30*time.Second)
	def(&c.Quarantine, 2*time.Second)
	def(&c.QueueFrames, 4096)
	def(&c.QueueBytes, 8<<20)
	def(&c.MaxPeers, 256)
	def(&c.MaxPending, 64)
	def(&c.PerAddress, 16)
	def(&c.PerSecond, 50)
	def(&c.MaxStreams, 64)
	def(&c.IdleStreams, 4)
	def(&c.IdleFor, 30*time.Second)
	if c.Hello == nil {
		c.Hello = func(string) []byte { return nil }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// Validate tells what is wrong with c.
func (c Config) Validate() error {
	switch {
	case c.Identity == nil:
		return errors.New("session needs an identity")
	case c.Nodes == nil:
		return errors.New("session needs the known nodes")
	}
	for _, d := range []time.Duration{c.DeadAfter, c.HandshakeTimeout, c.BackoffMin, c.BackoffMax, c.Quarantine, c.IdleFor} {
		if d < 0 {
			return errors.New("session: a duration is negative")
		}
	}
	for _, n := range []int{c.QueueFrames, c.QueueBytes, c.MaxPeers, c.MaxPending, c.PerAddress, c.PerSecond, c.MaxStreams, c.IdleStreams} {
		if n < 0 {
			return errors.New("session: a limit is negative")
		}
	}
	return nil
}

// A Peer is a node that has a session with us.
type Peer struct {
	ID       signature.NodeID
	Name     string
	Addr     string // where it listens
	Protocol string // trust.ALPN, or what older releases speak
	Observer bool   // it has an observer key only
	Hello    []byte // what its Config.Hello returned
}

// An Event is a report from a Hub. For each session Up comes first and Down last. The
// sessions of one peer do not overlap.
type Event interface{ event() }

// Up: a session with a peer begins.
type Up struct{ Peer Peer }

// Down: a session has ended, and so have its streams.
type Down struct {
	ID  signature.NodeID
	Err error
	// Stalled: this node has sent nothing for DeadAfter, as when it was paused. The peer may have lost it long ago.
	Stalled bool
}

// Frame is what the peer gave to Send. Payload belongs to the receiver.
type Frame struct {
	From    signature.NodeID
	Type    byte
	Payload []byte
	Session context.Context // ends with the session, before another with that peer begins
}

// Incoming is a stream that a peer opens. It must be accepted or rejected.
type Incoming struct {
	From   signature.NodeID
	Header []byte
	Stream *Stream
}

// Refused reports a refusal, by us or by the peer, that may interest an operator. It is
// rate-limited, and dropped if the receiver is not ready; the log has it too.
type Refused struct {
	Addr   string
	ID     signature.NodeID // zero, and Name empty, where TLS ended before it was known
	Name   string
	Reason error
}

func (Up) event()       {}
func (Down) event()     {}
func (Frame) event()    {}
func (Incoming) event() {}
func (Refused) event()  {}
