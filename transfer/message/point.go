package message

import (
	"math"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// A PointStep is the body of an Applied question about a point. Such a question is answered
// at once, and never put to a node of the first release.
type PointStep uint8

const (
	PointStaged  PointStep = iota + 1 // have you fetched what you can of all that I know?
	PointApplied                      // have you applied the point?
	PointOnDisk                       // which point is on your disk?
	PointRetry                        // try again now what your disk has refused
	PointClear                        // could a point of all that I know land at once?
)

// Encode writes the body.
func (s PointStep) Encode() []byte {
	w := wire.NewWriter()
	w.Uint(uint64(s))
	return w.Frame()
}

// DecodePointStep reads the body.
func DecodePointStep(b []byte) (PointStep, error) {
	r := wire.NewReader(b)
	s := PointStep(r.Uint(uint64(PointClear)))
	if r.Err() == nil && s == 0 {
		r.Fail("step 0")
	}
	return s, r.Err()
}

// A PointReply is the body of a yes to a PointStep. A no means that waiting will not help.
type PointReply struct {
	Waits      string // for people; empty: the step is done
	Consistent bool   // a point is on disk; OnDisk and Age describe it
	OnDisk     signature.RunOrder
	Age        time.Duration
	Pending    int // paths that wait to land; only for PointOnDisk
}

// Encode writes the body. A text that is too long is cut.
func (p PointReply) Encode() []byte {
	w := wire.NewWriter()
	w.Array(6)
	w.String(p.Waits[:min(len(p.Waits), MaxReply)])
	w.Bool(p.Consistent)
	w.Uint(p.OnDisk.Epoch)
	w.Uint(p.OnDisk.Round)
	w.Duration(p.Age)
	w.Uint(uint64(min(p.Pending, math.MaxInt32)))
	return w.Frame()
}

// DecodePointReply reads the body.
func DecodePointReply(b []byte) (p PointReply, err error) {
	r := wire.NewReader(b)
	r.Tuple(6)
	p.Waits, p.Consistent = r.String(MaxReply), r.Bool()
	p.OnDisk.Epoch, p.OnDisk.Round = r.Uint(math.MaxUint64), r.Uint(signature.MaxSeq)
	p.Age, p.Pending = r.Duration(), int(r.Uint(math.MaxInt32))
	return p, r.Err()
}
