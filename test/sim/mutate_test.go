//go:build mutate

package sim

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/replica"
)

var shellMutations = []replica.Mutation{
	{Name: "a cut is taken in whole, or not at all", Off: &without.wholeCuts},
	{Name: "what was staged is hashed", Off: &without.hashes},
	{Name: "a sender looks at its sources again", Off: &without.seal},
	{Name: "the ledger is written before the apply", Off: &without.ledger},
	{Name: "an apply compares and swaps", Off: &without.compare},
	{Name: "a source on this disk is compared, too", Off: &without.sources},
	{Name: "another file is not changed in place where it has other names", Off: &without.others},
	{Name: "what is new replaces nothing", Off: &without.noReplace},
	{Name: "what is displaced is stored before it goes", Off: &without.displaced},
	{Name: "who goes on from another index is another actor", Off: &without.incarnation},
	{Name: "what looks have found is durable before it is told", Off: &without.harden},
	{Name: "what is to be kept is copied before others write to it", Off: &without.copies},
	{Name: "our hand sets a folder's time back", Off: &without.folderTimes},
	{Name: "what stands frozen goes on only as it was", Off: &without.goneOn},
	{Name: "a point is announced only once all of it is listed", Off: &without.listing},
	{Name: "the contents of a point that lands outlive a crash", Off: &without.restaging},
}

// A row of the table in README.md: the rule breaks within so many histories that have
// any of some faults, or by so many schedules of a story, or in a test of the core.
type row struct {
	rule, with string
	within     uint64
}

func table(t *testing.T) (rows []row) {
	t.Helper()
	text, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(strings.TrimSpace(line), " | ")
		if len(cells) != 3 || !strings.HasPrefix(line, "| ") {
			continue
		}
		r := row{rule: strings.TrimPrefix(cells[0], "| "), with: cells[1]}
		if r.within, err = strconv.ParseUint(strings.TrimSuffix(cells[2], " |"), 10, 32); err == nil {
			rows = append(rows, r)
		}
	}
	return rows
}

// TestMutations leaves out one rule after the other, and sees what README.md says it
// breaks. Each rule has a row there.
func TestMutations(t *testing.T) {
	coreTests = filepath.Join(t.TempDir(), "core.test")
	if out, err := exec.Command("go", "test", "-c", "-tags", "mutate", "-o", coreTests, core).CombinedOutput(); err != nil {
		t.Fatalf("build the tests of the core: %v\n%s", err, out)
	}
	rows := map[string]row{}
	for _, r := range table(t) {
		if _, twice := rows[r.rule]; twice {
			t.Errorf("README.md says twice what breaks without: %s", r.rule)
		}
		rows[r.rule] = r
	}
	for _, m := range append(replica.Mutations, shellMutations...) {
		r, ok := rows[m.Name]
		if !ok {
			t.Errorf("README.md does not say what breaks without: %s", m.Name)
			continue
		}
		delete(rows, m.Name)
		t.Run(m.Name, func(t *testing.T) {
			start := time.Now()
			*m.Off = true
			what := r.breaks(t)
			*m.Off = false
			if what == "" {
				t.Errorf("nothing breaks without: %s", m.Name)
			}
			t.Logf("%s (%v)", what, time.Since(start).Round(time.Millisecond))
		})
	}
	for rule := range rows {
		t.Errorf("README.md tells of a rule that is not there: %s", rule)
	}
}

// breaks says what does, in few words; nothing if all is well.
func (r row) breaks(t *testing.T) string {
	t.Helper()
	switch {
	case strings.HasSuffix(r.with, ".txt"):
		return brokenStory(t, r.with, r.within)
	case strings.HasPrefix(r.with, "Test"):
		return brokenTest(t, r)
	}
	among := clean
	if r.with == "units" || r.with == "leases" {
		_, bad, failures := run{from: 1, count: r.within, units: r.with == "units", leases: r.with == "leases"}.search()
		if len(bad) == 0 {
			return ""
		}
		return "seed " + strconv.FormatUint(bad[0].seed, 10) + ", " + kindOf(failures[0])
	}
	if r.with != "any" {
		var err error
		if among, err = parseFaults(r.with); err != nil {
			t.Fatal(err)
		}
	}
	_, bad, failures := run{from: 1, count: r.within, among: among}.search()
	seed, what := uint64(0), ""
	for i, h := range bad {
		if seed == 0 || h.seed < seed {
			seed, what = h.seed, kindOf(failures[i])
		}
	}
	if what == "" {
		return ""
	}
	return "seed " + strconv.FormatUint(seed, 10) + ", " + what
}

// brokenStory says by which schedule a story does not end well, or as it should.
func brokenStory(t *testing.T, file string, within uint64) string {
	t.Helper()
	story, want := readStory(t, "testdata/"+file)
	for n := range within {
		s := tell(story, n, nil)
		switch {
		case s.failure != "":
			return "schedule " + strconv.FormatUint(n, 10) + ", " + kindOf(s.failure)
		case n == 0 && s.ending() != want:
			return "another ending"
		}
	}
	return ""
}

// brokenTest says whether a test of the core fails without the rule.
func brokenTest(t *testing.T, r row) string {
	t.Helper()
	cmd := exec.Command(coreTests, "-test.run", "^"+r.with+"$")
	cmd.Dir, cmd.Env = core, append(os.Environ(), "CLSYNC_TEST_WITHOUT="+r.rule)
	if out, err := cmd.CombinedOutput(); err != nil && strings.Contains(string(out), "--- FAIL: "+r.with) {
		return r.with
	}
	return ""
}

const core = "../../node/replica"

// coreTests is the program of its tests, built once for all rules.
var coreTests string
