package replica

import (
	"fmt"
	"hash/crc32"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A follower is a core that applies one peer's symlinks as soon as it may.
type follower struct {
	t      *testing.T
	now    time.Time
	core   *Core
	ix     *index.Memory
	peer   signature.Actor
	seq    uint64
	links  map[signature.Path]signature.Version
	said   []Notice
	window int

	slow     bool // the result of a batch is left in underWay
	underWay Applied
}

var brakeRule = BrakeRule{Percent: 50, Paths: 10}

func newFollower(t *testing.T, rule BrakeRule) *follower {
	f := &follower{t: t, now: time.Unix(1e9, 0), ix: index.NewMemory(), links: map[signature.Path]signature.Version{},
		peer: signature.Actor{Node: signature.NodeID{9}, Incarnation: 1}}
	f.start(rule, Start{})
	return f
}

func (f *follower) start(rule BrakeRule, s Start) {
	f.core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Brake: rule, Window: f.window}, f.ix, s)
	f.step(PeerUp{ID: f.peer.Node})
}

// restart begins anew with what is durable.
func (f *follower) restart(rule BrakeRule) {
	f.start(rule, Start{Seq: f.core.Seq(), Known: f.core.Known(), Brake: f.core.Brake()})
}

func inodeFor(p signature.Path) uint64 { return uint64(crc32.ChecksumIEEE([]byte(p))) }

// step plays an event and applies what the core asks for, until it asks for nothing.
func (f *follower) step(ev Event) {
	for ev != nil {
		fx := f.core.Step(f.now, ev)
		f.said = append(f.said, fx.Notices...)
		ev = nil
		if len(fx.Apply) > 0 {
			var done Applied
			for _, task := range fx.Apply {
				r := ApplyResult{Task: task, Found: signature.Inspection{Path: task.Path, Sig: task.Target}}
				if task.Target.Exists() {
					r.Found.Stat = signature.Stat{Ino: inodeFor(task.Path), CTime: 1, Inspected: int64(time.Hour)}
				}
				done.Results = append(done.Results, r)
			}
			if f.slow {
				f.underWay = done
				return
			}
			ev = done
		} else if fx.Wake.Equal(f.now) {
			ev = Tick{}
		}
	}
}

// wait lets time pass, a quarter of a second at a step.
func (f *follower) wait(d time.Duration) {
	for end := f.now.Add(d); f.now.Before(end); {
		f.now = f.now.Add(250 * time.Millisecond)
		f.step(Tick{})
	}
}

// receive plays one changeset with these paths: links to that target, or deleted for "".
func (f *follower) receive(change func(put func(p, target string))) {
	var cs signature.Changeset
	change(func(p, target string) {
		f.seq++
		v := signature.Version{Dot: signature.Dot{Actor: f.peer, Seq: f.seq}, Stamp: int64(f.seq)}
		if target == "" {
			v.Sig = signature.Signature{Type: signature.Absent}
		} else {
			v.Sig = signature.Signature{Type: signature.Symlink, Target: target}
		}
		cs.Paths = append(cs.Paths, signature.PathVersions{Path: signature.Path(p), Versions: []signature.Version{v}})
		f.links[signature.Path(p)] = v
	})
	cs.Known = f.core.Known().Clone() // the peer has seen what was made here
	cs.Known[f.peer] = f.seq
	f.step(ChangesetIn{From: f.peer.Node, Changeset: cs})
}

func (f *follower) make(prefix string, from, to int) {
	f.receive(func(put func(string, string)) {
		for i := from; i < to; i++ {
			put(fmt.Sprintf("%s%03d", prefix, i), fmt.Sprintf("content %d", i))
		}
	})
}

func (f *follower) remove(prefix string, from, to int) {
	f.receive(func(put func(string, string)) {
		for i := from; i < to; i++ {
			put(fmt.Sprintf("%s%03d", prefix, i), "")
		}
	})
}

func (f *follower) removeSlowly(prefix string, from, to int, each time.Duration) {
	for i := from; i < to; i++ {
		f.remove(prefix, i, i+1)
		f.wait(each)
	}
}

// user makes files here, by a user's hand.
func (f *follower) user(prefix string, from, to int) {
	var h Hinted
	for i := from; i < to; i++ {
		h.Paths = append(h.Paths, signature.Path(fmt.Sprintf("%s%03d", prefix, i)))
	}
	fx := f.core.Step(f.now, h)
	for len(fx.Inspect) > 0 {
		var seen Inspected
		for _, task := range fx.Inspect {
			seen.Results = append(seen.Results, InspectResult{Task: task, Found: signature.Inspection{Path: task.Path,
				Sig:  signature.Signature{Type: signature.Symlink, Target: "made here as " + string(task.Path)},
				Stat: signature.Stat{Ino: inodeFor(task.Path), CTime: 1, Inspected: int64(time.Hour)}}})
		}
		fx = f.core.Step(f.now, seen)
	}
}

// userRemoves deletes links here, by a user's hand.
func (f *follower) userRemoves(prefix string, from, to int) {
	var h Hinted
	for i := from; i < to; i++ {
		h.Paths = append(h.Paths, signature.Path(fmt.Sprintf("%s%03d", prefix, i)))
	}
	for fx := f.core.Step(f.now, h); len(fx.Inspect) > 0; fx = f.core.Step(f.now, Tick{}) {
		var seen Inspected
		for _, task := range fx.Inspect {
			seen.Results = append(seen.Results, InspectResult{Task: task, Found: signature.Inspection{Path: task.Path, Sig: signature.Signature{Type: signature.Absent}}})
		}
		f.step(seen)
	}
}

func (f *follower) onDisk() (n int) {
	f.ix.Ascend("", func(r signature.Record) bool {
		if r.OnDisk.Exists() {
			n++
		}
		return true
	})
	return n
}

// want checks how many paths are on the disk, and how many deletions are braked.
func (f *follower) want(onDisk, braked int) {
	f.t.Helper()
	if got := f.onDisk(); got != onDisk || f.core.Braked().Paths != braked {
		f.t.Errorf("%d paths are shown and %+v, want %d and %d", got, f.core.Braked(), onDisk, braked)
	}
}
