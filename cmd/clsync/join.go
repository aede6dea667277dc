package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
)

func joinCommand(a *app) *cobra.Command {
	var alone bool
	c := &cobra.Command{
		Use:   "join --alone TREE",
		Short: "Let a node that has lost its memory go on without the others",
		Long: "A node that has lost its index of a tree learns from every other node before it sends\n" +
			"any change of its own. If some of them are gone for a while, --alone lets it go on\n" +
			"without them: what was deleted there meanwhile may come back, and what was changed\n" +
			"on both sides is a conflict. For nodes that are gone for good: clsync nodes remove.",
		Args: usageArgs(cobra.ExactArgs(1)),
		RunE: a.withClient(func(c *cobra.Command, client *control.Client, args []string) error {
			if !alone {
				return usage("a tree joins by itself; to let it go on without the others: clsync join --alone %s", signature.ShellWord(args[0]))
			}
			if err := client.JoinAlone(c.Context(), args[0]); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "tree %s goes on alone\n", terminal(args[0]))
			return err
		}),
	}
	c.Flags().BoolVar(&alone, "alone", false, "go on though not all nodes were heard")
	return c
}

func acceptCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "accept TREE",
		Short: "Go on with the folder that is at the tree's path now",
		Long: "A tree stops where its folder was emptied, or replaced by another one, so that nothing\n" +
			"is deleted by mistake. This says that the present content is right: it goes to all\n" +
			"nodes, and what is missing there is deleted on all of them.",
		Args: usageArgs(cobra.ExactArgs(1)),
		RunE: a.withClient(func(c *cobra.Command, client *control.Client, args []string) error {
			if err := client.AcceptFolder(c.Context(), args[0]); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "tree %s goes on with what stands there\n", terminal(args[0]))
			return err
		}),
	}
}

func resyncCommand(a *app) *cobra.Command {
	return queryCommand(a, &cobra.Command{
		Use:   "resync [TREE]",
		Short: "Compare a tree with all connected nodes, and with its disk, now",
		Long: "Compare a tree, or all of them, with every connected node now instead of within\n" +
			"five minutes, and scan its disk. It is never needed for safety. What comes of it:\n" +
			"clsync status.",
		Args: usageArgs(cobra.MaximumNArgs(1)),
	}, answer[[]string]{
		ask: func(c *cobra.Command, client *control.Client, args []string) ([]string, error) {
			return client.Resync(c.Context(), strings.Join(args, ""))
		},
		json: func(trees []string) any {
			return struct {
				Schema string   `json:"schema"`
				Trees  []string `json:"trees"`
			}{"clsync/resync/1", trees}
		},
		text: func(trees []string) string { return "comparing: " + strings.Join(trees, " ") + "\n" },
	})
}
