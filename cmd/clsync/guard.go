package main

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/guard"
)

func guardCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "guard",
		Short: "End what runs in leased units if the daemon no longer can",
		Long: "Run beside the daemon, in the foreground, as systemd wants it. Where a unit's lease is\n" +
			"about to end and the daemon neither renews it nor ends what runs there, because it was\n" +
			"stopped, was killed or is stuck, the guard does: by the program stop in the tree's hooks.\n" +
			"So nothing runs on two nodes. A daemon that is back before that is not disturbed.\n\n" +
			"To have something run on while the daemon is down, stop the guard first, and see to it that no\n" +
			"other node starts it. What was claimed with --alone is left as it is.",
		Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			conf, err := config.LoadNode(a.file())
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGTERM, os.Interrupt)
			defer stop()
			guard.New(conf.RunDir, stderrLog(conf.LogFormat, conf.LogLevel)).Run(ctx)
			return nil
		},
	}
}
