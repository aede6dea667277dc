package main

import (
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/cmd/clsync/demo"
)

func demoCommand() *cobra.Command {
	var seconds uint16
	c := &cobra.Command{
		Use:   "demo",
		Short: "Show three nodes at work on this machine",
		Long: "Start three nodes in a throwaway folder, change files on each, and say how long\n" +
			"each change took. They talk over loopback only, and stay for you to try until ^C.\n" +
			"It needs rsync 3.2 or later, and no root.",
		Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			// PIPE: the folder is also removed when "| head" has seen enough.
			ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
			defer stop()
			return demo.Run(ctx, time.Duration(seconds)*time.Second)
		},
	}
	c.Flags().Uint16Var(&seconds, "seconds", 0, "end after `N` seconds at the earliest, and fail if the three trees differ")
	return c
}
