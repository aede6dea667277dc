package classic

import (
	"strings"

	"github.com/clsync/clsync/node/classic"
)

// noteIneffective adds a note for each given option that other options make ineffective.
func (r *Request) noteIneffective(c *classic.Config, all values) {
	mode := "mode " + string(c.Mode) + " "
	for _, o := range []struct {
		idle    bool
		why     string
		options []string
	}{
		{!c.Mode.Rsync(), mode + "writes no lists for rsync", []string{"rsync-inclimit", "rsync-prefer-include"}},
		{c.Mode != classic.Shell, mode + "writes no such lists", []string{"synclist-simplify"}},
		{c.Mode != classic.Shell && !c.Mode.Rsync(), mode + "writes no lists", []string{"dont-unlink-lists"}},
		{c.Mode == classic.Simple, mode + "hands over each change at once", []string{"delay-collect", "delay-collect-bigfile", "threshold-bigfile"}},
		{c.ExitOnNoEvents, "with --exit-on-no-events nothing is gathered", []string{"delay-collect", "delay-collect-bigfile", "threshold-bigfile"}},
		{c.OnlyInitial, "with --only-initialsync there is one pass", []string{"pre-exit-hook", "delay-collect", "delay-collect-bigfile", "threshold-bigfile", "exit-on-sync-skipping"}},
	} {
		for _, name := range o.options {
			if o.idle && strings.Trim(all.last(name, ""), "0") != "" { // 0 is what happens anyway
				r.note("--%s has no effect: %s", name, o.why)
			}
		}
	}
	if all["sync-on-quit"] != nil && !c.SyncOnQuit {
		r.note("--sync-on-quit=0 has no effect: what has been noticed is synced before the end anyway")
	}
}
