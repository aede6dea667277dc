package main

import (
	"context"
	"fmt"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/clsync/clsync/signature/clock"
)

// notify sends a state to systemd, if the daemon runs under it.
func (d *daemon) notify(state string) {
	if _, err := sd.SdNotify(false, state); err != nil {
		d.log.Warn("systemd not told", "state", state, "err", err)
	}
}

// notifyReloading announces a reload, with the timestamp that newer versions of systemd require.
func (d *daemon) notifyReloading() {
	d.notify("RELOADING=1\n" + sd.SdNotifyMonotonicUsec() + "STATUS=reading the configuration")
}

// statusEvery is how often systemd gets a new status line.
const statusEvery = 30 * time.Second

// watchdog pings systemd's watchdog as long as the engine answers, and updates the line that
// "systemctl status" shows.
func (d *daemon) watchdog(ctx context.Context) error {
	limit, err := sd.SdWatchdogEnabled(false)
	if err != nil {
		return fmt.Errorf("read systemd's watchdog interval: %w", err)
	}
	every := statusEvery
	if limit > 0 {
		every = min(statusEvery, limit/3)
	}
	tick := time.NewTimer(clock.OnBeat(every))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			tick.Reset(clock.OnBeat(every))
			d.heartbeat(ctx, every, limit > 0)
		}
	}
}

// heartbeat sends one ping and status line if the engine answers before the next one is due.
func (d *daemon) heartbeat(ctx context.Context, every time.Duration, dog bool) {
	ask, cancel := context.WithTimeout(ctx, every)
	defer cancel()
	if err := d.engine.Health(ask); err != nil {
		if ctx.Err() == nil {
			d.log.Error("node does not answer", "err", err)
		}
		return
	}
	state := ""
	if dog {
		state = "WATCHDOG=1\n"
	}
	if s, err := d.engine.Status(ask); err == nil {
		s.FindProblems(time.Now())
		connected := 0
		for _, p := range s.Peers {
			if p.Connected {
				connected++
			}
		}
		state += fmt.Sprintf("STATUS=%d trees, %d of %d peers connected, %d problems", len(s.Trees), connected, len(s.Peers), len(s.Problems))
	}
	d.notify(state)
}
