package bench

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// old is what the table calls the C program.
const old = "0.4.5"

// oldProgram is the C program: CLSYNC_OLD names it, or Debian's package has
// installed it. It is empty where there is none.
func oldProgram(b *testing.B) string {
	b.Helper()
	path := os.Getenv("CLSYNC_OLD")
	if path == "" {
		path = "/usr/bin/clsync"
	}
	out, err := exec.Command(path, "-V").CombinedOutput()
	if err != nil || !strings.Contains(string(out), old) {
		b.Logf("needs clsync %s to compare with, of Debian's package clsync, or at CLSYNC_OLD: %s is not it", old, path)
		return ""
	}
	return path
}

// BenchmarkClassic: the classic mode beside the C program, with the same command
// lines, which keep a folder like another one on the same file system.
func BenchmarkClassic(b *testing.B) {
	for _, at := range []place{onTmpfs, onDisk} {
		b.Run(at.name, func(b *testing.B) {
			table := report{others: []string{old}}
			for range b.N {
				programs := []classicProgram{{"clsync", program(b)}}
				if path := oldProgram(b); path != "" {
					programs = append(programs, classicProgram{old, path})
				}
				copies(b, programs, at.make(b), &table)
				for _, p := range programs {
					classic(b, p.who, p.path, at.make(b), &table)
				}
			}
			for _, what := range []string{"first copy", "again, nothing changed", "scattered edits"} {
				table.target(what, "at most 1x")
				table.target(what+", CPU", "at most 1x")
			}
			table.target("change p50", "at most 0.2x")
			table.print(fmt.Sprintf("classic mode, %d files, %s", sized().classic, at.name))
		})
	}
}

// A classicProgram is one of those that are compared.
type classicProgram struct{ who, path string }

// classicArgs are the same for all. As root, both stay root with these.
func classicArgs(x, y string) []string {
	return []string{"-H/NULL/", "-u0", "-g0", "-Mrsyncdirect", "-W" + x, "-D" + y, "-w0", "-t0", "-T0"}
}

// turns is how often the programs take turns: CLSYNC_TURNS, or 5.
func turns(b *testing.B) int {
	b.Helper()
	text := os.Getenv("CLSYNC_TURNS")
	if text == "" {
		return 5
	}
	n, err := strconv.Atoi(text)
	must(b, err)
	return n
}

// copies are those of the same tree by all programs in turn, each time to an empty
// folder and then again. What counts is the middle one: who comes first is not. The speed of
// a machine drifts by more than the programs differ: so each time is compared with the other
// program's of the same turn, too.
func copies(b *testing.B, programs []classicProgram, on string, table *report) {
	l := newLayout(b, on)
	x, y := l.trees()
	count := fill(b, x, sized().classic)
	steps := []string{"first copy", "again, nothing changed"}
	took, worked := map[string][]time.Duration{}, map[string][]time.Duration{}
	for round := range turns(b) {
		for i := range programs {
			p := programs[(i+round)%len(programs)]
			must(b, os.RemoveAll(y))
			must(b, os.Mkdir(y, 0o755))
			for _, what := range steps {
				begin := time.Now()
				cmd := exec.Command(p.path, append(classicArgs(x, y), "--exit-on-no-events")...)
				must(b, run(cmd))
				took[what+p.who] = append(took[what+p.who], time.Since(begin))
				worked[what+p.who] = append(worked[what+p.who], cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()) // rsync's, too
			}
			if n := names(y); n != count {
				b.Fatalf("%s: %d names of %d", p.who, n, count)
			}
		}
	}
	for _, what := range steps {
		if len(programs) > 1 {
			mean, off := turnByTurn(took[what+programs[0].who], took[what+old])
			table.add(what+", turn by turn", "x "+old, programs[0].who, mean)
			table.add(what+", give or take", "", programs[0].who, off)
		}
		for _, p := range programs {
			table.add(what, "s", p.who, seconds(middle(took[what+p.who])))
		}
		for _, p := range programs {
			table.add(what+", CPU", "s", p.who, seconds(middle(worked[what+p.who])))
		}
	}
}

// turnByTurn returns the geometric mean of the ratios of times taken in turn, and its standard
// error.
func turnByTurn(ours, theirs []time.Duration) (mean, off float64) {
	var sum, squares float64
	n := float64(len(ours))
	for i := range ours {
		x := math.Log(ours[i].Seconds() / theirs[i].Seconds())
		sum, squares = sum+x, squares+x*x
	}
	return math.Exp(sum / n), math.Sqrt(max(0, squares-sum*sum/n) / (n - 1) / n)
}

func middle(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2]
}

func classic(b *testing.B, who, path, on string, table *report) {
	l := newLayout(b, on)
	x, y := l.trees()
	fill(b, x, sized().classic)
	args := classicArgs(x, y)

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = patience(b)
	must(b, cmd.Start())
	begin := time.Now()
	// It watches once a change arrives.
	probe := 0
	until(b, begin, who+" watches", func() bool {
		probe++
		must(b, os.WriteFile(filepath.Join(x, "probe"), []byte(strings.Repeat("x", probe%5000)), 0o644))
		time.Sleep(20 * time.Millisecond)
		return !gone(filepath.Join(y, "probe"))
	})
	table.add("start to watching", "s", who, seconds(time.Since(begin)))
	shows := func(name string) func() bool {
		return func() bool {
			fx, err := os.Lstat(filepath.Join(x, name))
			must(b, err)
			fy, err := os.Lstat(filepath.Join(y, name))
			return err == nil && fx.Size() == fy.Size()
		}
	}
	until(b, begin, who+" first change", shows("probe"))
	time.Sleep(2 * time.Second) // both have come to rest

	changes(b, who, x, table, shows)
	before := cpu(b, cmd.Process.Pid)
	edits(b, who, x, table, shows)

	time.Sleep(2 * time.Second) // a last run may be under way
	table.add("scattered edits, CPU", "s", who, seconds(cpu(b, cmd.Process.Pid)-before))
	all, own := memory(b, cmd.Process.Pid)
	table.add("memory", "MiB", who, all)
	table.add("of that anonymous", "MiB", who, own)
	before = cpu(b, cmd.Process.Pid)
	time.Sleep(sized().idle)
	table.add("idle CPU", "% of a core", who, 100*(cpu(b, cmd.Process.Pid)-before).Seconds()/sized().idle.Seconds())
	cancel()
	_ = cmd.Wait() // TERM is how it ends, with whatever code
}

// changes are one at a time, each after a rest.
func changes(b *testing.B, who, x string, table *report, shows func(string) func() bool) {
	random := rand.New(rand.NewPCG(1, 2)) // the same pauses for all
	var took []time.Duration
	for i := range sized().others {
		time.Sleep(100*time.Millisecond + time.Duration(random.Int64N(int64(900*time.Millisecond))))
		name := fmt.Sprintf("d%d/new-%d", i%(sized().classic/100), i)
		begin := time.Now()
		must(b, os.WriteFile(filepath.Join(x, name), []byte(name), 0o644))
		took = append(took, until(b, begin, who+" change", shows(name)))
	}
	table.took("change", who, took)
}

// edits are many at once, all over the tree.
func edits(b *testing.B, who, x string, table *report, shows func(string) func() bool) {
	n := sized().classic / 25
	var changed []string
	begin := time.Now()
	for i := range n {
		at := i * 25
		name := fmt.Sprintf("d%d/f%d", at/100, at)
		f, err := os.OpenFile(filepath.Join(x, name), os.O_APPEND|os.O_WRONLY, 0)
		must(b, err)
		_, err = f.WriteString("more\n")
		must(b, err)
		must(b, f.Close())
		changed = append(changed, name)
	}
	for _, name := range changed {
		until(b, begin, who+" edits", shows(name))
	}
	table.add("scattered edits", "s", who, seconds(time.Since(begin)))
}
