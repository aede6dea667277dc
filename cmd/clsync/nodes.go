package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
)

func nodesCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "nodes",
		Short: "The nodes of the cluster",
		Args:  usageArgs(cobra.NoArgs),
		RunE:  needSub,
	}
	list := queryCommand(a, &cobra.Command{
		Use:   "list",
		Short: "List the nodes of the cluster",
		Args:  usageArgs(cobra.NoArgs),
	}, answer[[]control.Node]{
		ask: func(c *cobra.Command, client *control.Client, _ []string) ([]control.Node, error) {
			return client.Nodes(c.Context())
		},
		json: func(all []control.Node) any {
			return struct {
				Schema string         `json:"schema"`
				Nodes  []control.Node `json:"nodes"`
			}{"clsync/nodes/1", all}
		},
		text: func(all []control.Node) string { return nodesText(time.Now(), all) },
	})
	var force bool
	remove := &cobra.Command{
		Use:   "remove NAME|KEY",
		Short: "Take a node out of the cluster for good",
		Long: "Take a node out of the cluster for good: this node refuses its key from now on,\n" +
			"and keeps nothing for it any longer. Do it on each of the others as well: what it\n" +
			"changes comes through those that still let it in. If somebody else may have the\n" +
			"cluster key by it, change that too. KEY, the first 8 digits or more of what clsync\n" +
			"nodes list shows, means that very node, also where another has its name by now.\n\n" +
			"One that was removed by mistake comes back as a new node: stop clsync there, move\n" +
			"its state_dir (/var/lib/clsync) away, and start it. What was deleted on the others\n" +
			"meanwhile and still exists there comes back with it, unless you delete it there first.",
		Args: usageArgs(cobra.ExactArgs(1)),
		RunE: a.withClient(func(c *cobra.Command, client *control.Client, args []string) error {
			all, err := client.Nodes(c.Context())
			if err != nil {
				return err
			}
			n := nodeOf(all, args[0])
			if n.Connected && !n.Self && !force {
				return fmt.Errorf("%s is connected, with the key %s, and would not be let in again. If it was removed here before, this is the new one: leave it. If it is meant: clsync nodes remove --force %s",
					terminal(n.Name), shortKey(n.ID), terminal(signature.ShellQuote(args[0])))
			}
			if err := client.RemoveNode(c.Context(), args[0]); err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), removedText(all, n, args[0]))
			return err
		}),
	}
	remove.Flags().BoolVar(&force, "force", false, "also a node that is connected")
	c.AddCommand(list, remove)
	return c
}

// nodeOf finds a node by its name or a prefix of its key. It returns the zero Node if none matches.
func nodeOf(all []control.Node, name string) (found control.Node) {
	for _, n := range all {
		if n.Name == name {
			return n
		}
		if len(name) >= control.ShortKey && strings.HasPrefix(n.ID, name) {
			found = n
		}
	}
	return found
}

func shortKey(id string) string { return id[:min(len(id), control.ShortKey)] }

// removedText confirms a removal and gives the command for the other nodes. That command uses the key,
// because they may have admitted a new node of the same name.
func removedText(all []control.Node, removed control.Node, name string) string {
	if removed.ID == "" {
		return terminal(name) + " was removed from this node before"
	}
	text := "removed " + terminal(removed.Name)
	var others []string
	for _, n := range all {
		if !n.Self && n.ID != removed.ID {
			others = append(others, terminal(n.Name))
		}
	}
	if len(others) > 0 {
		text += fmt.Sprintf(" from this node. On each of the others that knows it (%s): clsync nodes remove %s", strings.Join(others, ", "), shortKey(removed.ID))
	}
	return text
}

func nodesText(now time.Time, all []control.Node) string {
	var rows, keys []string
	for _, n := range all {
		keys = append(keys, n.ID)
	}
	keys = shortIDs(keys)
	for i, n := range all {
		state := "not connected"
		switch {
		case n.Self:
			state = "this node"
		case n.Connected:
			state = "connected"
		}
		seen := sinceText(now, n.LastSeen)
		if seen != "-" {
			seen += " ago"
		}
		rows = append(rows, strings.Join([]string{n.Name, state, seen, or(n.Addr, "-"), or(terminal(n.Version), "-"), keys[i], or(terminal(strings.Join(n.ClusterKeys, ",")), "-")}, "\t"))
	}
	var b strings.Builder
	table(&b, "NODE\tSTATE\tSEEN\tADDRESS\tRELEASE\tKEY\tCLUSTER KEYS", rows)
	return strings.TrimPrefix(b.String(), "\n")
}
