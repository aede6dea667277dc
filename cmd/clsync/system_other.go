//go:build !linux

package main

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/config"
)

// getTerminal is the request that only a terminal answers.
const getTerminal = unix.TIOCGETA

// canRunNode tells whether this system has what the node needs.
func canRunNode() error {
	return fmt.Errorf("a cluster node needs Linux (openat2, renameat2, leases); on %s there is the classic mode: clsync --help", runtime.GOOS)
}

func startNode(*config.Config, *slog.Logger) (engine, error) { return nil, canRunNode() }

// helpers is empty: only a node starts helpers.
var helpers map[string]func(args []string) int

// Commands that prepare or query a node only fail on this system.
func checkCommand(*app) *cobra.Command { return forNodes("check-config", "Check a configuration file") }

func canJail(context.Context, *config.Config) bool { return false }

func demoCommand() *cobra.Command {
	return forNodes("demo", "Show three nodes at work on this machine")
}

func conflictsCommand(*app) *cobra.Command {
	return forNodes("conflicts", "List what the conflict store holds, and give it back")
}

func forNodes(name, short string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: short + " (Linux)", DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error { return canRunNode() },
	}
}
