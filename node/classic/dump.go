package classic

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
)

// A State is what the control socket and a dump say of a program. Its schema is
// clsync/classic/1; fields may be added to it.
type State struct {
	Schema    string   `json:"schema"`
	Version   string   `json:"version"`
	PID       int      `json:"pid"`
	Label     string   `json:"label"`
	Mode      Mode     `json:"mode"`
	Watch     string   `json:"watch_dir"`
	Dest      string   `json:"destination_dir,omitempty"`
	Status    string   `json:"status"`
	Reason    string   `json:"reason,omitempty"` // why it is on hold
	Monitor   string   `json:"monitor"`
	Iteration int      `json:"iteration"`
	Running   int      `json:"handlers"`
	Full      bool     `json:"full_pass_due"`
	Pending   int      `json:"pending"`
	Oldest    float64  `json:"oldest_seconds"` // age of the oldest pending change
	Unwatched uint64   `json:"unwatched"`      // folders that are polled
	Paused    bool     `json:"paused"`
	Paths     []string `json:"paths,omitempty"` // the pending paths, escaped; in a dump only
}

// state says what is going on.
func (p *Program) state(paths bool) State {
	c := p.cfg.Load()
	s := State{
		Schema: "clsync/classic/1", Version: p.env.Version, PID: os.Getpid(), Label: c.Label, Mode: c.Mode,
		Watch: control.Escape(c.Watch), Dest: control.Escape(c.Destination), Status: p.status.state(), Reason: p.status.reason(),
		Monitor: "none", Iteration: p.iteration, Running: len(p.jobs), Full: p.full, Pending: p.collector.len(), Paused: p.paused,
	}
	if m := p.watcher.monitor; m != nil {
		s.Monitor, s.Unwatched = m.Backend(), m.Stats().Unwatched
	}
	for _, g := range []queue{p.collector.normal, p.collector.big} {
		if len(g.changes) > 0 && !g.since.IsZero() {
			s.Oldest = max(s.Oldest, time.Since(g.since).Seconds())
		}
		for path := range g.changes {
			if paths {
				s.Paths = append(s.Paths, control.Escape(path))
			}
		}
	}
	slices.Sort(s.Paths)
	return s
}

// dump writes the state into a folder that it makes.
func (p *Program) dump(dir string) error {
	if dir == "" {
		return errors.New("no folder is named")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	text, err := json.MarshalIndent(p.state(true), "", "  ")
	if err != nil {
		return fmt.Errorf("encode the state: %w", err)
	}
	return os.WriteFile(filepath.Join(dir, "state.json"), append(text, '\n'), 0o600)
}
