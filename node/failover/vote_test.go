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
