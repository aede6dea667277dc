package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

func missingCommand(a *app) *cobra.Command {
	var accept, deletions bool
	c := &cobra.Command{
		Use:   "missing [TREE [PATH]]",
		Short: "List files whose content no connected node has, and go on without them",
		Long: "List the files, in all trees, one, or at and beneath PATH, that this node waits for and\n" +
			"no connected node has: the node that wrote them is away, or was lost before it could\n" +
			"send them. They are applied once a node that has them is back.\n\n" +
			"If they are gone for good, run this with --accept: the state that is named for each\n" +
			"takes its place on all nodes. Run it on the node with the best older states; another\n" +
			"one that had a different state keeps it, see clsync conflicts list there. Files that\n" +
			"this would delete, since no other state is known here or another change has deleted\n" +
			"them, are left waiting unless --delete is given as well.\n\n" +
			"While no other node is connected this is refused, unless all that are away were taken\n" +
			"out by clsync nodes remove: they may have everything.",
		Args: usageArgs(cobra.MaximumNArgs(2)),
	}
	c.Flags().BoolVar(&accept, "accept", false, "the contents are gone for good: what is named instead takes their place on all nodes")
	c.Flags().BoolVar(&deletions, "delete", false, "with --accept: also where nothing takes their place, which deletes the path on all nodes")
	return queryCommand(a, c, answer[[]control.Missing]{
		ask: func(c *cobra.Command, client *control.Client, args []string) ([]control.Missing, error) {
			how := control.AcceptNothing
			switch {
			case deletions && !accept:
				return nil, usage("--delete goes with --accept")
			case accept && len(args) == 0:
				return nil, usage("say of which tree: clsync missing --accept TREE")
			case deletions:
				how = control.AcceptDeletions
			case accept:
				how = control.AcceptOlder
			}
			trees, path, err := treesAndPath(c, client, args)
			all := []control.Missing{}
			for _, tree := range trees {
				m, err := client.Missing(c.Context(), tree, path, how)
				if err != nil {
					return nil, err
				}
				all = append(all, m)
			}
			return all, err
		},
		json: missingJSON,
		text: func(all []control.Missing) string {
			var b strings.Builder
			for _, m := range all {
				b.WriteString(missingText(m))
			}
			return b.String()
		},
	})
}

// missingJSON builds the --json output. If there is one tree, its fields also appear at the top level.
func missingJSON(all []control.Missing) any {
	out := struct {
		Schema string `json:"schema"`
		*control.Missing
		Trees []control.Missing `json:"trees"`
	}{Schema: "clsync/missing/1", Trees: all}
	if len(all) == 1 {
		out.Missing = &all[0]
	}
	return out
}

func missingText(m control.Missing) string {
	var b strings.Builder
	of := m.Tree
	if m.Path != "" {
		of += " PATH"
	}
	if m.Alone && m.Waiting > 0 {
		fmt.Fprintf(&b, "No other node with tree %s is connected here: that is probably why contents are missing. Look: clsync status\n", m.Tree)
	}
	if m.Accepted > 0 {
		fmt.Fprintf(&b, "Tree %s goes on without %d missing contents; what takes their place counts on all nodes.\n", m.Tree, m.Accepted)
	}
	if m.Waiting == 0 {
		if m.Accepted == 0 {
			fmt.Fprintf(&b, "Tree %s waits for no content that is missing.\n", m.Tree)
		}
		return b.String()
	}
	fmt.Fprintf(&b, "Tree %s waits for %d contents that no connected node has:\n", m.Tree, m.Waiting)
	for i, p := range m.Paths {
		if i == maxPrinted {
			break
		}
		fmt.Fprintf(&b, "  %s: %s\n", p.Path, p.Reason)
	}
	if rest := m.Waiting - int64(min(maxPrinted, len(m.Paths))); rest > 0 {
		fmt.Fprintf(&b, "  and %d more\n", rest)
	}
	if len(m.Away) > 0 {
		fmt.Fprintf(&b, "Not connected, and may have them: %s. They are applied once such a node is back.\n", strings.Join(m.Away, ", "))
	}
	if m.Alone && len(m.Away) > 0 {
		fmt.Fprint(&b, "If none will be, say so first, of each: clsync nodes remove NAME\n")
	}
	fmt.Fprintf(&b, "If they are gone for good, on the node with the best older states: clsync missing --accept %s\n", of)
	fmt.Fprintf(&b, "Where nothing would take their place, to delete them everywhere: clsync missing --accept --delete %s\n", of)
	return b.String()
}
