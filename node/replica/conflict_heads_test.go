package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// bootedOn returns the actor that the other node began so many days after the epoch.
func bootedOn(day int) signature.Actor {
	return signature.Actor{Node: other.Node, Incarnation: signature.NewIncarnation(epoch.AddDate(0, 0, day), uint64(day*7919))}
}

func TestBaseAfterManyReboots(t *testing.T) {
	const boots, seq = 200, 5
	last, sibling, unsent, setBack := bootedOn(boots-1), bootedOn(3), bootedOn(4), bootedOn(5)
	tests := []struct {
		name      string
		told      signature.Actor // as the present one
		restarted bool            // we know from before our own start what the peer had
		change    signature.Dot
		want      tristate
	}{
		{"its next change", last, false, signature.Dot{Actor: last, Seq: seq + 1}, yes},
		{"its last change", last, false, signature.Dot{Actor: last, Seq: seq}, no},
		{"it does not tell its incarnation", signature.Actor{}, false, signature.Dot{Actor: last, Seq: seq + 1}, yes},
		{"its clock was set back", setBack, false, signature.Dot{Actor: setBack, Seq: seq + 1}, yes},
		{"and we have restarted", setBack, true, signature.Dot{Actor: setBack, Seq: seq + 1}, yes},
		{"it has rebooted since we last met", bootedOn(boots), true, signature.Dot{Actor: last, Seq: seq + 1}, yes},
		{"a sibling from long ago", last, false, signature.Dot{Actor: sibling, Seq: seq}, no},
		{"an old change that we lacked", last, false, signature.Dot{Actor: unsent, Seq: seq + 1}, no},
		{"a later boot", last, false, signature.Dot{Actor: bootedOn(boots), Seq: 2}, unknown},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			b := newBench(t)
			b.put("f", file("one", 0o644), 7, 1)
			b.step(Hinted{Paths: []signature.Path{"f"}})
			b.wait(time.Second)
			known := b.Known().Clone()
			for day := range boots {
				known[bootedOn(day)] = seq
				known[signature.Actor{Node: b.cfg.Self.Node, Incarnation: bootedOn(day).Incarnation}] = seq
			}
			start, theirs := Start{Seq: b.Seq(), Known: known}, known.Clone()
			if theirs[unsent]++; tt.restarted {
				start.Members = map[signature.NodeID]signature.VersionVector{other.Node: known}
			}
			b.Core = New(b.cfg, b.ix, start)
			b.step(PeerUp{ID: other.Node, Known: theirs, Applied: theirs, Incarnation: tt.told.Incarnation})
			r := b.get("f")
			r.Versions = []signature.Version{r.Versions[0], {Dot: signature.Dot{Actor: sibling, Seq: seq}, Sig: file("two", 0o644)}}
			b.Core.put(r)
			b.put("f", file("one", 0o600), 7, 1)
			b.step(Hinted{Paths: []signature.Path{"f"}})

			bases := b.conflicts.history.Get("f").Bases
			if len(bases) != 1 {
				t.Fatalf("%d bases", len(bases))
			}
			if n := len(bases[0].Had); n > 6 {
				t.Errorf("a base has %d actors", n)
			}
			if got := b.conflicts.madeFrom(signature.Version{Dot: tt.change}, bases[0]); got != tt.want {
				t.Errorf("made from the base: %v, want %v", got, tt.want)
			}
		})
	}
}
