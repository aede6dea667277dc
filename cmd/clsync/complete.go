package main

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

// A completer asks the daemon for the possible values of an argument.
type completer func(context.Context, *control.Client) ([]string, error)

func trees(ctx context.Context, client *control.Client) (names []string, err error) {
	s, err := client.Status(ctx)
	for _, t := range s.Trees {
		names = append(names, t.Name)
	}
	return names, err
}

func otherNodes(ctx context.Context, client *control.Client) (names []string, err error) {
	nodes, err := client.Nodes(ctx)
	for _, n := range nodes {
		if !n.Self {
			names = append(names, n.Name)
		}
	}
	return names, err
}

func keptStates(ctx context.Context, client *control.Client) (ids []string, err error) {
	kept, err := client.Conflicts(ctx, "", "")
	for _, k := range kept {
		ids = append(ids, k.ID)
	}
	return ids, err
}

// completeNames lets a shell complete the first argument of the commands that take a name
// which the daemon knows.
func (a *app) completeNames(root *cobra.Command) {
	for path, of := range map[string]completer{
		"accept": trees, "join": trees, "resync": trees, "verify": trees, "repair": trees, "missing": trees,
		"brake list": trees, "brake release": trees, "brake undo": trees, "conflicts list": trees,
		"nodes remove":   otherNodes,
		"conflicts show": keptStates, "conflicts diff": keptStates, "conflicts restore": keptStates, "conflicts drop": keptStates,
	} {
		c, _, err := root.Find(strings.Fields(path))
		if err != nil || c.CommandPath() != root.Name()+" "+path {
			continue // not on this system
		}
		c.ValidArgsFunction = func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			client, err := a.client()
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			defer client.Close()
			ctx, cancel := context.WithTimeout(c.Context(), 2*time.Second)
			defer cancel()
			names, err := of(ctx, client)
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		}
	}
}
