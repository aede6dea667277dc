package sim

import (
	"flag"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	simSeed      = flag.Uint64("sim.seed", 0, "play this history alone")
	simSeeds     = flag.Uint64("sim.seeds", 0, "play so many random histories")
	simFrom      = flag.Uint64("sim.from", 0, "the first of them; otherwise it is drawn")
	simFor       = flag.Duration("sim.for", time.Hour, "for so long at most")
	simFaults    = flag.String("sim.faults", "", "with these faults, separated by commas; all, or clean: with any of those")
	simUnits     = flag.Bool("sim.units", false, "with a unit")
	simLeases    = flag.Bool("sim.leases", false, "with a unit that one node at a time runs")
	simBeside    = flag.Bool("sim.beside", false, "like -sim.leases, but the other nodes change the unit too")
	simRenames   = flag.Bool("sim.renames", false, "with folders that are renamed at rest")
	simShuffles  = flag.Bool("sim.shuffles", false, "with trees that are rebuilt from their own files")
	simOutruns   = flag.Bool("sim.outruns", false, "with files that change while they are served")
	simNeighbour = flag.Bool("sim.neighbour", false, "with a second unit beside that of -sim.units, -sim.leases or -sim.beside")
	simFull      = flag.Bool("sim.full", false, "with disks that fill up, for -sim.leases")
	simBackup    = flag.Bool("sim.backup", false, "with a receive-only node")
	simPatterns  = flag.Bool("sim.patterns", false, "with ignore patterns that change")
	simFolders   = flag.Bool("sim.folders", false, "like -sim.patterns, but they match only folders")
	simFiles     = flag.Bool("sim.files", false, "like -sim.patterns, but they match no folder")
	simRot       = flag.Bool("sim.rot", false, "with files that rot")
	simEIO       = flag.Bool("sim.eio", false, "with disks that fail for a while")
	simAll       = flag.Bool("sim.all", false, "do not stop at the first failure")
	simTrace     = flag.Bool("sim.trace", false, "print what failed step by step")
)

// longest bounds a printed trace, in bytes.
const longest = 400_000

// report says how a history failed, made as small as it can be.
func report(t *testing.T, h history, among fault) {
	t.Helper()
	if play(h, nil).failure == "" {
		t.Errorf("seed %d with -sim.faults=%s ends otherwise when it is played again", h.seed, among)
		return
	}
	small := shrink(h)
	var trace strings.Builder
	s := play(small, &trace)
	text := trace.String()
	if len(text) > longest {
		text = text[:longest/2] + "\n...\n" + text[len(text)-longest/2:]
	}
	if !*simTrace {
		text = said(text)
	}
	which := "-sim.faults=" + among.String()
	if h.unit != "" {
		which = "-sim.units"
	}
	if h.leases.is {
		which = "-sim.leases"
	}
	if h.leases.beside {
		which = "-sim.beside"
	}
	if h.renames {
		which += " -sim.renames"
	}
	if h.outruns {
		which += " -sim.outruns"
	}
	if h.shuffles {
		which += " -sim.shuffles"
	}
	if h.neighbour {
		which += " -sim.neighbour"
	}
	if h.full {
		which += " -sim.full"
	}
	if h.rot {
		which += " -sim.rot"
	}
	if h.eio {
		which += " -sim.eio"
	}
	if h.backup {
		which += " -sim.backup"
	}
	if h.patterns {
		which += [...]string{forAll: " -sim.patterns", forFolders: " -sim.folders", forFiles: " -sim.files"}[h.patternKind]
	}
	// The seed comes last, since a log may show only the end.
	t.Errorf("shrunk to %s\n%s%s\nseed %d: %s\nreplay: go test ./test/sim -run TestSimOne -sim.seed=%d %s -sim.trace",
		small, text, s.failure, h.seed, kindOf(s.failure), h.seed, which)
}

// said is a trace without the events and effects of the cores.
func said(trace string) string {
	var b strings.Builder
	for line := range strings.Lines(trace) {
		if w := strings.Fields(line); len(w) > 2 && strings.HasSuffix(w[0], "ms") && w[2] != "<" && w[2] != ">" && w[2] != "applied" {
			b.WriteString(line)
		}
	}
	return b.String()
}

func chosenFaults(t *testing.T) fault {
	t.Helper()
	switch *simFaults {
	case "all":
		return allFaults
	case "clean":
		return clean
	}
	f, err := parseFaults(*simFaults)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// chosenRun has the kind of histories that the flags name.
func chosenRun(t *testing.T) run {
	t.Helper()
	return run{among: chosenFaults(t), units: *simUnits, leases: *simLeases, beside: *simBeside, renames: *simRenames, shuffles: *simShuffles, outruns: *simOutruns, neighbour: *simNeighbour, full: *simFull, backup: *simBackup, patterns: *simPatterns, folders: *simFolders, files: *simFiles, rot: *simRot, eio: *simEIO}
}

// A run is a number of histories, played on all cores.
type run struct {
	from, count uint64
	among       fault
	units       bool                            // with a unit: drawn otherwise
	leases      bool                            // that one node at a time runs
	beside      bool                            // and the others change too
	renames     bool                            // see withRenames
	shuffles    bool                            // see withShuffles
	outruns     bool                            // see withOutruns
	neighbour   bool                            // see withNeighbour
	full        bool                            // see withFullDisks
	backup      bool                            // see withBackup
	patterns    bool                            // see withPatterns
	folders     bool                            // see withFolderPatterns
	files       bool                            // see withFilePatterns
	rot         bool                            // see withRot
	eio         bool                            // see withEIO
	until       time.Time                       // zero: until all are played
	all         bool                            // do not stop at the first that fails
	failed      func(h history, failure string) // if not nil, hears of each at once
}

func (r run) draw(seed uint64) history {
	var h history
	switch {
	case r.beside:
		h = drawBeside(seed)
	case r.leases:
		h = drawLeases(seed)
	case r.units:
		h = drawUnits(seed)
	default:
		h = draw(seed, r.among)
	}
	for _, addition := range []struct {
		wanted bool
		add    func(history) history
	}{
		{r.full, withFullDisks},
		{r.neighbour, withNeighbour},
		{r.shuffles, withShuffles},
		{r.outruns, withOutruns},
		{r.renames, withRenames},
		{r.rot, withRot},
		{r.eio, withEIO},
		{r.backup, withBackup},
		{r.patterns, withPatterns},
		{r.folders, withFolderPatterns},
		{r.files, withFilePatterns},
	} {
		if addition.wanted {
			h = addition.add(h)
		}
	}
	return h
}

// again says how many histories there are to one that is played twice.
const again = 10

// search plays them, and returns how many it has played and which failed.
func (r run) search() (played uint64, bad []history, failures []string) {
	var (
		mu   sync.Mutex
		wg   sync.WaitGroup
		next = r.from
	)
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for {
				mu.Lock()
				h := r.draw(next)
				over := played == r.count || len(bad) > 0 && !r.all || !r.until.IsZero() && time.Now().After(r.until)
				if !over {
					next++
					played++
				}
				mu.Unlock()
				if over {
					return
				}
				s := play(h, nil)
				f := s.failure
				if f == "" && h.seed%again == 0 && play(h, nil).fingerprint() != s.fingerprint() {
					f = "repeats: not the same when played again"
				}
				if f != "" {
					mu.Lock()
					bad, failures = append(bad, h), append(failures, f)
					if r.failed != nil {
						r.failed(h, f)
					}
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return played, bad, failures
}

// must plays a run and fails with the first history that does.
func must(t *testing.T, r run) {
	t.Helper()
	start, kinds := time.Now(), map[string]int{}
	r.failed = func(h history, failure string) {
		k := kindOf(failure)
		if kinds[k]++; r.all && kinds[k] <= 5 {
			t.Logf("seed %d (%s): %.200s", h.seed, h.faults, failure)
		}
	}
	played, bad, _ := r.search()
	t.Logf("%d histories with %v in %v", played, r.among, time.Since(start).Round(time.Millisecond))
	if len(bad) > 0 {
		t.Errorf("%d of them failed: %v", len(bad), kinds)
		report(t, slices.MinFunc(bad, func(a, b history) int { return len(a.moves) - len(b.moves) }), r.among)
	}
}

func TestSimOne(t *testing.T) {
	if *simSeed == 0 {
		t.Skip("plays the history that -sim.seed names")
	}
	r := chosenRun(t)
	if h := r.draw(*simSeed); play(h, nil).failure != "" {
		report(t, h, r.among)
	}
}

// TestSim plays the same histories every time. make sim goes on from the same seed.
func TestSim(t *testing.T) {
	must(t, run{from: 1, count: 750})
	must(t, run{from: 1, count: 750, among: clean})
}

// TestSimRenames also sees to it that peers do rename folders as a whole in these histories.
func TestSimRenames(t *testing.T) {
	must(t, run{from: 1, count: 300, among: clean, renames: true})
	followed := 0
	for seed := range uint64(20) {
		followed += play(withRenames(draw(seed, clean)), nil).followed
	}
	if followed < 20 {
		t.Errorf("peers followed %d renames in 20 histories", followed)
	}
}

func TestSimShuffles(t *testing.T) {
	must(t, run{from: 1, count: 200, among: clean, shuffles: true})
}

func TestSimOutruns(t *testing.T) {
	must(t, run{from: 1, count: 200, among: clean, outruns: true})
}

// TestSimMore plays as many others as -sim.seeds asks for.
func TestSimMore(t *testing.T) {
	if *simSeeds == 0 {
		t.Skip("plays the histories that -sim.seeds, -sim.from and -sim.faults name")
	}
	from := *simFrom
	if from == 0 {
		from = rand.Uint64()
	}
	r := chosenRun(t)
	r.from, r.count, r.until, r.all = from, *simSeeds, time.Now().Add(*simFor), *simAll
	must(t, r)
}

// TestSimRepeats: the same history twice is the same to the last effect. The order
// of a map must not show.
func TestSimRepeats(t *testing.T) {
	for _, among := range []fault{0, allFaults} {
		for seed := uint64(1); seed <= 40; seed++ {
			var a, b strings.Builder
			play(draw(seed, among), &a)
			play(draw(seed, among), &b)
			if a.String() != b.String() {
				x, y := strings.Split(a.String(), "\n"), strings.Split(b.String(), "\n")
				for i := range min(len(x), len(y)) {
					if x[i] != y[i] {
						t.Fatalf("seed %d, line %d:\n%s\n%s", seed, i, x[i], y[i])
					}
				}
			}
		}
	}
}
