package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/cmd/clsync/classic"
	"github.com/clsync/clsync/signature"
)

func liveCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "live [OPTION]... SOURCE/ DESTINATION",
		Short: "Keep a copy up to date, with rsync's arguments",
		Long: "Copy what is in a folder with rsync, and go on copying what changes in it.\n\n" +
			"What is not in the source is deleted at the destination, also without --delete.\n" +
			"Long options that the classic program has (clsync --help) are its own, such as\n" +
			"--delay-collect or --rules-file; all others go to rsync, after its own -aH: with -rlt,\n" +
			"too, owners, modes and hard links are kept. --no-owner, --no-perms and --no-hard-links\n" +
			"leave them out. Refused is what would destroy a copy that is kept up to date, such as\n" +
			"--delete-excluded and --remove-source-files.\n" +
			"--print-command shows the classic command it stands for and runs nothing.",
		Example:            "  clsync live -z --bwlimit=5000 /srv/www/ backup:/srv/www",
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 && (args[0] == "--help" || args[0] == "-h") {
				return c.Help()
			}
			command, printOnly, err := classic.Live(args)
			if err != nil {
				return usage("%v; see: clsync live --help", err)
			}
			if printOnly {
				_, err := fmt.Fprintln(c.OutOrStdout(), signature.ShellQuote(command...))
				return err
			}
			if code := runClassic(command[1:]); code != 0 {
				return exitError{code: code}
			}
			return nil
		},
	}
}
