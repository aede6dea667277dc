package replica

import (
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

// overloaded returns a core whose backlog is beyond its limit. No inspection ends there.
func overloaded(t *testing.T) *rig {
	g := newRig(t)
	g.cfg.Backlog = 8 * smallShare
	g.Step(g.now, Hinted{Paths: numbered("first/%d/%d", g.cfg.Backlog+1), Now: true})
	return g
}

// isScanned reports whether a scan that covers p is running or queued.
func (g *rig) isScanned(p signature.Path) bool {
	q := &g.inspector.scans
	for ok := true; ok; p, ok = p.Parent() {
		if q.has[p] || q.running[p] {
			return true
		}
	}
	return false
}

func (g *rig) isDue(p signature.Path) bool {
	return g.inspector.dirty.has(p) || g.inspector.running[p] > 0
}

func TestBulkBesideABacklogBecomesScans_I12(t *testing.T) {
	g := overloaded(t)
	before, bulk := g.Backlog()+len(g.inspector.hints), numbered("m/%d/%d", 20_000)
	for some := range slices.Chunk(bulk, 2000) {
		g.Step(g.now, Hinted{Paths: some, Unlinked: some[:10], Now: true})
	}
	if n := g.Backlog() + len(g.inspector.hints); n > before+maxBystanders {
		t.Errorf("the backlog has grown from %d to %d", before, n)
	}
	for _, p := range bulk {
		if !g.isScanned(p) && !g.isDue(p) {
			t.Fatalf("%s is forgotten", p)
		}
	}
}

func TestWhatABacklogDoesNotShed_I12(t *testing.T) {
	bulk := numbered("m/%d/%d", 2000)
	for name, play := range map[string]func(*rig) Hinted{
		"a small change": func(*rig) Hinted { return Hinted{Paths: bulk[:3]} },
		"a bystander":    func(*rig) Hinted { return Hinted{Paths: append([]signature.Path{"z/f"}, bulk...)} },
		"a rename":       func(*rig) Hinted { return Hinted{Paths: bulk, Moved: bulk[:2]} },
		"an inspection that may have seen the path before": func(g *rig) Hinted {
			g.inspector.running[bulk[0]]++
			return Hinted{Paths: bulk}
		},
		"an apply likewise": func(g *rig) Hinted {
			g.applier.active[bulk[0]] = true
			return Hinted{Paths: bulk}
		},
	} {
		g := overloaded(t)
		ev := play(g)
		ev.Now = true
		p := ev.Paths[0]
		running := g.inspector.running[p]
		if g.Step(g.now, ev); !g.inspector.dirty.has(p) && g.inspector.running[p] == running {
			t.Errorf("%s waits for a scan", name)
		}
	}
}
