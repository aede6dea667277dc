package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
)

func repairCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "repair TREE PATH",
		Short: "Restore a file that the disk has corrupted",
		Long: "Restore the content of a file on this node that its disk has changed by\n" +
			"itself or cannot read, as clsync status or clsync verify --deep have found. The file\n" +
			"is read again first; one whose content is as recorded is left alone. The content\n" +
			"comes from any node whose copy has the recorded hash. The corrupt file is kept: see\n" +
			"clsync conflicts list.",
		Args: usageArgs(cobra.ExactArgs(2)),
		RunE: a.withClient(func(c *cobra.Command, client *control.Client, args []string) error {
			path, err := inTree(c.Context(), client, &args[0], args[1])
			if err != nil {
				return err
			}
			if err := client.Repair(c.Context(), args[0], path); err != nil {
				return err
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s is fetched again; to see that it has come: clsync verify --deep %s %s\n", terminal(path), signature.ShellWord(args[0]), signature.ShellWord(path))
			return err
		}),
	}
}
