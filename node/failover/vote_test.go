package failover

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/signature"
)

// A voter that forgot a grant in a restart could give the unit to a second node.
func TestNoVoteUnlessWritten(t *testing.T) {
	state := filepath.Join(t.TempDir(), "state")
	members, from := []string{"a", "b"}, signature.NodeID{2}
	l := &Leases{path: filepath.Join(state, "leases.json"), log: slog.New(slog.DiscardHandler), unwritten: map[lease.Unit]bool{}}
	l.voter = lease.NewVoter(0, lease.VoterConfig{Name: "a", Members: members, TTL: time.Second}, lease.Memory{Known: true, Members: members})
	votes := func(unit string) bool {
		yes := false
		l.vote(0, from, lease.Ask{Verb: lease.Claim, Unit: lease.Unit{Tree: "lxc", Name: unit}, Epoch: 1, TTL: time.Second, Members: members}, func(a lease.Answer) { yes = a.Yes })
		l.commit()
		return yes
	}
	if err := os.Mkdir(state, 0o700); err != nil || !votes("old") {
		t.Fatal("no vote with a sound disk:", err)
	}

	if err := os.RemoveAll(state); err != nil {
		t.Fatal(err)
	}
	for try := range 2 {
		if votes("new") {
			t.Errorf("request %d got a vote that is not on the disk", try)
		}
	}
	if !votes("old") {
		t.Error("a lease whose grant was written is not renewed")
	}

	if err := os.Mkdir(state, 0o700); err != nil {
		t.Fatal(err)
	}
	l.writeAgain()
	if m, _, err := readLeases(l.path, l.log); err != nil || len(m.Grants) != 2 || l.writeErr != nil || !votes("new") {
		t.Errorf("with the disk mended: read %+v, %v; status has %v", m, err, l.writeErr)
	}
}

// Votes that gather share one write, and a renewal does not wait for it.
func TestVotesShareAWrite(t *testing.T) {
	members, from := []string{"a", "b"}, signature.NodeID{2}
	l := &Leases{path: filepath.Join(t.TempDir(), "leases.json"), log: slog.New(slog.DiscardHandler), unwritten: map[lease.Unit]bool{}}
	l.voter = lease.NewVoter(0, lease.VoterConfig{Name: "a", Members: members, TTL: time.Second}, lease.Memory{Known: true, Members: members})
	var files []os.FileInfo // at each yes
	ask := func(unit string) {
		l.vote(0, from, lease.Ask{Verb: lease.Claim, Unit: lease.Unit{Tree: "lxc", Name: unit}, Epoch: 1, TTL: time.Second, Members: members}, func(a lease.Answer) {
			file, err := os.Stat(l.path)
			if m, _, _ := readLeases(l.path, l.log); err != nil || !a.Yes || m.Grants[lease.Unit{Tree: "lxc", Name: unit}].Epoch != 1 {
				t.Fatalf("%s: answered %+v with %+v on the disk, %v", unit, a, m, err)
			}
			files = append(files, file)
		})
	}
	ask("old")
	l.commit()
	files = nil
	for _, unit := range []string{"x", "y", "x", "old"} {
		ask(unit)
	}
	if len(files) != 1 {
		t.Fatalf("%d answers before the write; only the renewal needs none", len(files))
	}
	l.commit()
	if len(files) != 4 || !os.SameFile(files[1], files[2]) || !os.SameFile(files[1], files[3]) {
		t.Errorf("%d answers, or a write for each", len(files))
	}
}
