package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

func brakeCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "brake",
		Short: "Deletions that are held back, since they would take too much of a tree",
		Long: "Where deletions made elsewhere would take more of a tree than brake_percent and\n" +
			"brake_paths allow, this node holds them back until somebody has looked. All else\n" +
			"goes on meanwhile. Each node has a brake of its own.",
		Args: usageArgs(cobra.NoArgs),
		RunE: needSub,
	}
	c.AddCommand(brakeList(a),
		brakeRelease(a, false, &cobra.Command{
			Use:   "release TREE",
			Short: "Apply the deletions: they are intended",
			Long: "Apply the deletions that this node holds back: what was deleted elsewhere is\n" +
				"deleted here too. The other nodes that hold them back have to be told as well.",
		}),
		brakeRelease(a, true, &cobra.Command{
			Use:   "undo TREE",
			Short: "Take the deletions back on all nodes: they were a mistake",
			Long: "Restore on all nodes what was deleted elsewhere: what is held back here, as it\n" +
				"is here, and what was deleted here shortly before, as it was. The brakes of the\n" +
				"other nodes release by themselves. Stop what deletes first. The command waits\n" +
				"for the deletions that are still on their way.",
		}))
	return c
}

func brakeList(a *app) *cobra.Command {
	return queryCommand(a, &cobra.Command{
		Use:   "list [TREE]",
		Short: "List what is held back, here and on the connected nodes",
		Args:  usageArgs(cobra.MaximumNArgs(1)),
	}, answer[[]control.Brake]{
		ask: func(c *cobra.Command, client *control.Client, args []string) ([]control.Brake, error) {
			return client.Brakes(c.Context(), strings.Join(args, ""))
		},
		json: brakesJSON,
		text: func(all []control.Brake) string { return brakesText(time.Now(), all) },
	})
}

func brakesJSON(all []control.Brake) any {
	return struct {
		Schema string          `json:"schema"`
		Brakes []control.Brake `json:"brakes"`
	}{"clsync/brakes/1", all}
}

func brakesText(now time.Time, all []control.Brake) string {
	if len(all) == 0 {
		return "Nothing is held back.\n"
	}
	var b strings.Builder
	for i, k := range all {
		if i > 0 {
			b.WriteByte('\n')
		}
		if !k.Self {
			fmt.Fprintf(&b, "Tree %s: node %s holds back %d deletions. To see them: clsync brake list, there.\n", k.Tree, k.Node, k.Paths)
			continue
		}
		fmt.Fprintf(&b, "Tree %s: this node has held back %d deletions for %s; the tree has %d entries here.\n", k.Tree, k.Paths, sinceOf(now, k.Since), k.Entries)
		for _, n := range k.By {
			fmt.Fprintf(&b, "  %d were made on %s\n", n.Paths, n.Node)
		}
		for i, p := range k.Sample {
			if i == maxPrinted {
				break
			}
			fmt.Fprintf(&b, "    %s\n", p.Path)
		}
		if rest := k.Paths - int64(min(maxPrinted, len(k.Sample))); rest > 0 {
			fmt.Fprintf(&b, "    and %d more\n", rest)
		}
		if k.Applied > 0 {
			fmt.Fprintf(&b, "  %d more were applied before; they are kept, and undone as well\n", k.Applied)
		}
		fmt.Fprintf(&b, "  They are meant:       clsync brake release %s\n  They are a mistake:   clsync brake undo %s\n", k.Tree, k.Tree)
	}
	return b.String()
}

func sinceOf(now time.Time, t *time.Time) string {
	if t == nil {
		return "-"
	}
	return sinceText(now, *t)
}

// brakeRelease makes one of the two commands that end a brake.
func brakeRelease(a *app, undo bool, c *cobra.Command) *cobra.Command {
	var dry bool
	c.Args = usageArgs(cobra.ExactArgs(1))
	c.Flags().BoolVarP(&dry, "dry-run", "n", false, "only say what would be done")
	return queryCommand(a, c, answer[control.Brake]{
		ask: func(c *cobra.Command, client *control.Client, args []string) (control.Brake, error) {
			b, err := localBrake(c, client, args[0])
			if err == nil && !dry {
				b, err = client.ReleaseBrake(c.Context(), args[0], undo)
			}
			return b, err
		},
		json: func(b control.Brake) any { return brakesJSON([]control.Brake{b}) },
		text: func(b control.Brake) string {
			what := map[[2]bool]string{
				{false, false}: "let go", {false, true}: "would let go",
				{true, false}: "undone", {true, true}: "would undo",
			}[[2]bool{undo, dry}]
			undone := int64(0)
			if undo {
				undone = 1
			}
			text := fmt.Sprintf("%s: %d deletions in tree %s\n", what, b.Paths+b.Applied*undone, b.Tree)
			for _, n := range b.Unheard {
				text += fmt.Sprintf("Node %s may have deleted more, which is not undone: %s\n", n.Node, n.Reason)
			}
			if len(b.Unheard) > 0 {
				text += "To have such deletions held back too, set brake_percent = 1 on the other nodes and reload; set it back afterwards.\n"
			}
			return text
		},
	})
}

// localBrake returns this node's braked deletions in a tree, or an error if there are none.
func localBrake(c *cobra.Command, client *control.Client, tree string) (control.Brake, error) {
	all, err := client.Brakes(c.Context(), tree)
	if err != nil {
		return control.Brake{}, err
	}
	for _, b := range all {
		if b.Self {
			return b, nil
		}
	}
	if len(all) > 0 {
		return control.Brake{}, fmt.Errorf("this node holds back nothing in tree %s, but %s does: run this there", terminal(tree), all[0].Node)
	}
	return control.Brake{}, fmt.Errorf("nothing is held back in tree %s", terminal(tree))
}
