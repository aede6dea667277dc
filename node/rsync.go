package node

import (
	"context"
	"log/slog"
	"os"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/exchange"
	"github.com/clsync/clsync/transfer/rsync"
)

// FindRsync finds the configured rsync and tests its jail. It refuses a version that is too old to be
// safe with the jail mode that results.
func FindRsync(ctx context.Context, c *config.Config, log *slog.Logger) (exchange.Rsync, error) {
	v, err := rsync.Probe(ctx, c.Rsync)
	if err != nil {
		return exchange.Rsync{}, err
	}
	folder := c.StateDir
	if _, err := os.Stat(folder); err != nil { // the daemon has never run
		folder = os.TempDir()
	}
	mode := map[config.Jail]rsync.JailMode{config.JailAuto: rsync.Auto, config.JailOff: rsync.Off, config.JailRequire: rsync.Require}[c.Jail]
	jail, err := rsync.ResolveJail(ctx, mode, v.Path, folder, log)
	if err == nil && jail == rsync.Off && !c.Demo {
		err = v.CheckUnjailed()
	}
	return exchange.Rsync{Version: v, Jail: jail}, err
}

// findRsync makes sure of rsync before a tree depends on it. A node without trees needs none,
// until a reload adds one.
func (n *Node) findRsync(ctx context.Context, c *config.Config) error {
	if n.Rsync().Path != "" {
		return nil
	}
	found, err := FindRsync(ctx, c, n.log)
	if err == nil {
		n.foundRsync.Store(&found)
	} else if len(c.Trees) > 0 {
		return err
	}
	return nil
}

// Rsync returns the rsync in use, or the zero value if none was found.
func (n *Node) Rsync() exchange.Rsync {
	if found := n.foundRsync.Load(); found != nil {
		return *found
	}
	return exchange.Rsync{}
}
