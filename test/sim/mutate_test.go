package sim

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/mutate"
)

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

const (
	core = "../../node/replica"
	// ruleVariable names the rule that a process of the mutated build runs without.
	ruleVariable = "CLSYNC_TEST_WITHOUT"
	// brokenPrefix begins the line in which TestWithoutRule says what broke.
	brokenPrefix = "broken: "
)

// mutatedCore returns the overlay that applies all mutations to the core.
func mutatedCore(t *testing.T) string {
	t.Helper()
	switches := "package replica\n\nimport \"os\"\n\n"
	var changes [][2]string
	for i, m := range coreMutations {
		off := fmt.Sprint("off", i)
		switches += fmt.Sprintf("var %s = os.Getenv(%q) == %q\n", off, ruleVariable, m.rule)
		changes = append(changes, [2]string{m.snippet, strings.ReplaceAll(m.replacement, "OFF", off)})
	}
	return mutate.Overlay(t, core, changes, switches)
}

// TestSnippetsMatch checks the table against the core's source without building anything.
func TestSnippetsMatch(t *testing.T) { mutatedCore(t) }

// A mutatedBuild is a folder with the test programs of this package and of the mutated core.
type mutatedBuild string

func buildMutated(t *testing.T) mutatedBuild {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-overlay", mutatedCore(t), "-o", dir, ".", core).CombinedOutput(); err != nil {
		t.Fatalf("build with the replacements of mutate_table_test.go: %v\n%s", err, out)
	}
	return mutatedBuild(dir)
}

// run runs one test of a package without a rule, or with all rules if that is empty.
func (b mutatedBuild) run(pkg, test, rule string, args ...string) (string, error) {
	cmd := exec.Command(filepath.Join(string(b), filepath.Base(pkg)+".test"), append(args, "-test.timeout=30m", "-test.run=^"+test+"$")...)
	cmd.Dir, cmd.Env = pkg, append(os.Environ(), ruleVariable+"="+rule)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// breaks says in few words what breaks without the rule of a row, or nothing.
func (b mutatedBuild) breaks(t *testing.T, r row) string {
	t.Helper()
	if strings.HasPrefix(r.with, "Test") {
		if out, err := b.run(core, r.with, r.rule); err != nil && strings.Contains(out, "--- FAIL: "+r.with) {
			return r.with
		}
		return ""
	}
	out, err := b.run("../sim", "TestWithoutRule", r.rule)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	_, what, _ := strings.Cut(out, brokenPrefix)
	what, _, _ = strings.Cut(what, "\n")
	return what
}

// TestMutations takes out one rule after the other, and checks that it breaks what README.md says.
// Each rule has a row there.
func TestMutations(t *testing.T) {
	build := buildMutated(t)
	if out, err := build.run("../sim", "TestDigests", "", "-sim.digests=16"); err != nil {
		t.Fatalf("the replacements break histories although no rule is taken out: %v\n%s", err, out)
	}
	untried := map[string]bool{}
	for _, m := range coreMutations {
		untried[m.rule] = true
	}
	for rule := range shellRules {
		untried[rule] = true
	}
	for _, r := range table(t) {
		if !untried[r.rule] {
			t.Errorf("README.md has a rule twice, or one that does not exist: %s", r.rule)
			continue
		}
		delete(untried, r.rule)
		t.Run(r.rule, func(t *testing.T) {
			what := build.breaks(t, r)
			if what == "" {
				t.Errorf("nothing breaks without: %s", r.rule)
			}
			t.Log(what)
		})
	}
	for rule := range untried {
		t.Errorf("README.md does not say what breaks without: %s", rule)
	}
}

// TestWithoutRule is the part of TestMutations that runs in the mutated build.
func TestWithoutRule(t *testing.T) {
	rule := os.Getenv(ruleVariable)
	if rule == "" {
		t.Skip("run by TestMutations")
	}
	if off := shellRules[rule]; off != nil {
		*off = true
	}
	for _, r := range table(t) {
		if r.rule == rule {
			fmt.Println(brokenPrefix + r.play(t))
		}
	}
}

// play plays the story or the histories of a row, and says what fails, or nothing.
func (r row) play(t *testing.T) string {
	t.Helper()
	if strings.HasSuffix(r.with, ".txt") {
		return brokenStory(t, r.with, r.within)
	}
	histories := run{from: 1, count: r.within, among: clean}
	switch r.with {
	case "any":
	case "units":
		histories.units = true
	case "leases":
		histories.leases = true
	case "neighbour":
		histories.leases, histories.neighbour = true, true
	case "leases-full":
		histories.leases, histories.full = true, true
	case "rot":
		histories.rot = true
	case "renames":
		histories.renames = true
	default:
		var err error
		if histories.among, err = parseFaults(r.with); err != nil {
			t.Fatal(err)
		}
	}
	_, bad, failures := histories.search()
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
