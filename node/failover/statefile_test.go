package failover

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/signature"
)

func TestLeasesAreReadBack(t *testing.T) {
	path := filepath.Join(t.TempDir(), "leases.json")
	quiet := slog.New(slog.NewTextHandler(io.Discard, nil))
	if m, held, err := readLeases(path, quiet); err != nil || m.Known || len(held) > 0 {
		t.Fatalf("nothing was read as %+v, %v, %v", m, held, err)
	}
	u := lease.Unit{Tree: "lxc", Name: "c\xff\n1"} // no text
	want := lease.Memory{Known: true, Members: []string{"a", "b"}, Floor: 3, Forgotten: 6, Grants: map[lease.Unit]lease.Grant{
		u: {Epoch: 1<<63 + 5, Holder: signature.NodeID{1, 2}, TTL: 15 * time.Second},
	}}
	l := &Leases{path: path, units: map[lease.Unit]*unitLease{u: {saved: true, term: savedTerm{epoch: 7, alone: true}}}}
	l.voter = lease.NewVoter(0, lease.VoterConfig{Name: "a", Members: []string{"a", "b"}, TTL: time.Second}, want)
	if err := l.write(); err != nil {
		t.Fatal(err)
	}
	m, held, err := readLeases(path, quiet)
	if err != nil || !cmp.Equal(m, want) || held[u] != (savedTerm{7, true}) {
		t.Errorf("read %+v, %v, %v", m, held, err)
	}
}

// A damaged memory is none: it is set aside, and never read half.
func TestDamagedLeasesAreSetAside(t *testing.T) {
	quiet := slog.New(slog.NewTextHandler(io.Discard, nil))
	for _, text := range []string{
		"", "{", `{"version":2,"known":true}`, `{"version":1,"known":true,"grants":[{"tree":"t","unit":"YzE=","epoch":5,"holder":"zz"}]}`,
		`{"version":1,"known":true,"grants":[{"tree":"t","unit":"YzE=","epoch":-5,"holder":""}]}`,
	} {
		path := filepath.Join(t.TempDir(), "leases.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		m, held, err := readLeases(path, quiet)
		if err != nil || m.Known || len(m.Grants) > 0 || len(held) > 0 {
			t.Errorf("%q was read as %+v, %v, %v", text, m, held, err)
		}
		if b, err := os.ReadFile(path + ".damaged"); err != nil || string(b) != text {
			t.Errorf("%q was set aside as %q, %v", text, b, err)
		}
	}
}

func FuzzLeases(f *testing.F) {
	f.Add([]byte(`{"version":1,"grants":[{"tree":"t","unit":"YzE=","epoch":3,"holder":"7936ba2eb687ee21b4e7e6391277f161"}],"held":[{"tree":"t"}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, held, err := parseLeases(b); (err == nil) != (m.Grants != nil && held != nil) {
			t.Errorf("read in part: %v, %v, %v", m, held, err)
		}
	})
}
