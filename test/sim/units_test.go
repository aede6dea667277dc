package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/clsync/clsync/signature"
)

// TestSimUnits plays histories in which a folder is a unit, and partitions last long
// enough to be noticed.
func TestSimUnits_I8_I9(t *testing.T) {
	must(t, run{from: 1, count: 1500, units: true})
}

// TestSimLeases plays histories in which one node at a time holds the unit, and loses it,
// lets it go or hands it over.
func TestSimLeases_I8_I9(t *testing.T) {
	must(t, run{from: 1, count: 500, leases: true})
	must(t, run{from: 1, count: 300, beside: true})
	must(t, run{from: 1, count: 300, leases: true, full: true})
}

func TestSimBackup_I1_I2_I9(t *testing.T) {
	must(t, run{from: 1, count: 150, among: clean, backup: true})
	must(t, run{from: 301, count: 250, units: true, backup: true})
	must(t, run{from: 1, count: 100, leases: true, backup: true})
}

// TestSimPatterns plays histories in which an operator changes what is ignored.
func TestSimPatterns_I1_I2_I4(t *testing.T) {
	must(t, run{from: 1, count: 150, among: clean, patterns: true})
	must(t, run{from: 1, count: 100, among: clean, folders: true})
	must(t, run{from: 1, count: 100, among: clean, files: true})
	must(t, run{from: 1, count: 150, units: true, patterns: true})
	must(t, run{from: 1, count: 100, leases: true, patterns: true})
}

// TestSimRot plays histories in which files rot.
func TestSimRot_I2_I3(t *testing.T) {
	must(t, run{from: 1, count: 100, among: clean, rot: true})
	must(t, run{from: 1, count: 100, units: true, rot: true})
}

// TestSimEIO plays histories in which disks fail for a while.
func TestSimEIO_I2_I3_I9(t *testing.T) {
	must(t, run{from: 1, count: 100, among: clean, eio: true})
	must(t, run{from: 1, count: 300, leases: true, eio: true})
}

// TestSimNeighbours plays such histories with two units.
func TestSimNeighbours_I8_I9(t *testing.T) {
	must(t, run{from: 1, count: 200, units: true, neighbour: true})
	must(t, run{from: 1, count: 200, leases: true, neighbour: true})
}

// An inspection finds a user's change outside the unit in the step that starts the winner's branch.
// The change counts like any other. Simulated with seed 16291289338164850166.
func TestChangedBesideAnEnactedUnit(t *testing.T) {
	s := newSim(history{nodes: 1, unit: folderUnit}, rand.New(rand.NewPCG(1, 1)), nil)
	defer func() {
		if s.failure != "" {
			t.Error(s.failure)
		}
	}()
	defer s.caught()
	n := s.nodes[0]
	clear(n.ix.puts)
	for i, p := range []signature.Path{"a", "d/x"} {
		v := signature.Version{Dot: signature.Dot{Actor: n.actor, Seq: uint64(i + 1)}, Sig: signature.Signature{Type: signature.File}}
		n.ix.Put(signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}})
	}
	n.edits["a"]++ // and what is in the unit is the verdict's
	n.spent(signature.Dot{Actor: n.actor, Seq: 0}, false, s.units)
	if len(n.made) != 1 || n.made[0].path != "a" {
		t.Errorf("users have made %v", n.made)
	}
}
