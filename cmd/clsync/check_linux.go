package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/rsync"
)

func checkCommand(a *app) *cobra.Command {
	var show bool
	c := &cobra.Command{
		Use:   "check-config [FILE]",
		Short: "Check a configuration file",
		Long: "Check a configuration file, the cluster key that it names and this machine, and print all\n" +
			"that is wrong, each with its line. What the daemon starts without is a warning.\n" +
			"Exits with 0 or 78.",
		Args: usageArgs(cobra.MaximumNArgs(1)),
		RunE: func(c *cobra.Command, args []string) error {
			file := a.file()
			if len(args) > 0 {
				file = args[0]
			}
			cfg, err := config.Load(file)
			if err != nil {
				return configError(err)
			}
			for _, w := range warnings(cfg) {
				c.PrintErrf("clsync: %s: warning: %s\n", file, terminal(w))
			}
			if show {
				if _, err := fmt.Fprint(c.OutOrStdout(), cfg.Show()); err != nil {
					return err
				}
			}
			if err := checkRequirements(c.Context(), cfg); err != nil || show {
				return err
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s: ok\n", terminal(file))
			return err
		},
	}
	c.Flags().BoolVar(&show, "show", false, "print how the file was read, with every default")
	return c
}

// configError gives an unreadable file the exit code of a wrong configuration.
func configError(err error) error {
	if _, ok := errors.AsType[config.Errors](err); ok {
		return err
	}
	return exitError{exitConfig, err.Error()}
}

// checkRequirements reports the errors that config.Load does not: patterns that match nothing, an
// unusable key file, and an unusable rsync.
func checkRequirements(ctx context.Context, c *config.Config) error {
	wrong := slices.Clone(c.Idle)
	found := func(format string, args ...any) {
		wrong = append(wrong, config.Error{File: c.File, Msg: fmt.Sprintf(format, args...)})
	}
	if _, err := c.Keys(); err != nil {
		found("key_file: %v", err)
	}
	if _, err := node.FindRsync(ctx, c, slog.New(slog.DiscardHandler)); errors.Is(err, rsync.ErrVersion) && len(c.Trees) > 0 {
		found("rsync: %v; clsync does not start without it", err)
	}
	if len(wrong) > 0 {
		return wrong
	}
	return nil
}

// canJail tells whether rsync runs in a jail on this machine.
func canJail(ctx context.Context, c *config.Config) bool {
	found, err := node.FindRsync(ctx, c, slog.New(slog.DiscardHandler))
	return err == nil && found.Jail == rsync.Require
}

// fileSystemLimits returns the features that the file system at path lacks.
func fileSystemLimits(path string) (cannot []string, err error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	return disk.Limits(dir)
}

// folderWarnings returns what a tree's folder lacks.
func folderWarnings(path string) (ws []string) {
	if st, err := os.Stat(path); err != nil || !st.IsDir() {
		ws = append(ws, fmt.Sprintf("%q is not a folder on this machine; the tree does not start before it is there: mkdir -p %s", path, signature.ShellQuote(path)))
	} else if cannot, err := fileSystemLimits(path); err == nil { // without write access the limits cannot be probed
		ws = cannot
	}
	if why := config.Sandboxed(path); why != "" {
		ws = append(ws, why)
	}
	return ws
}

// warnings returns what this machine lacks for the configuration to work, and the settings that are
// probably mistakes.
func warnings(c *config.Config) (ws []string) {
	warn := func(format string, args ...any) { ws = append(ws, fmt.Sprintf(format, args...)) }
	var disks config.Disks
	for _, t := range c.Trees {
		found, answered := config.AskDisk(&disks, func() []string { return folderWarnings(t.Path) })
		if !answered {
			warn("tree %s: the disk of %q has not answered in time, and was not checked; the tree does not start while it hangs", t.Name, t.Path)
		}
		hooks, _ := config.AskDisk(&disks, func() []string { return hookWarnings(t) }) // they may lie on that disk
		for _, w := range slices.Concat(found, hooks) {
			warn("tree %s: %s", t.Name, w)
		}
	}
	ws = slices.Concat(ws, c.Replaceable, c.IdlePolicies())
	if on, _ := os.ReadFile("/proc/sys/fs/protected_hardlinks"); string(on) == "0\n" && len(c.Trees) > 0 {
		warn("users can link files that they may not read into a tree; set fs.protected_hardlinks = 1 in /etc/sysctl.d")
	}
	if len(c.Trees) == 0 && !c.Observer {
		warn("there is no [[tree]]: nothing is replicated")
	}
	if len(c.Gossip.Seeds) == 0 && !c.Multicast.Enabled {
		warn("no seeds and no multicast: this node finds only nodes that it has met, though others may find it")
	}
	if sessions, gossip := config.BoundTo(c.Listen), config.BoundTo(c.Gossip.Listen); sessions != "" && gossip != "" && sessions != gossip {
		warn("listen has %s and gossip.listen has %s, but peers are told one address for both: use the same", sessions, gossip)
	}
	for _, s := range c.Gossip.Seeds {
		host, port, err := net.SplitHostPort(s)
		if err != nil {
			continue // checked before
		}
		if port == strconv.Itoa(config.Port) {
			warn("gossip.seeds: %q has the port of sessions; gossip is heard on %d: write %q", s, config.GossipPort, host)
		}
		// Without brackets, a port is read as part of the IPv6 address.
		if rest, ok := strings.CutSuffix(host, ":"+strconv.Itoa(config.GossipPort)); ok {
			warn("gossip.seeds: %q is read as an address without a port; did you mean \"[%s]:%d\"?", host, rest, config.GossipPort)
		}
	}
	return ws
}
