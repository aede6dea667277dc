package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
)

// A unitDone is what hold, unhold and resolve print with --json.
type unitDone struct {
	Schema string `json:"schema"`
	Verb   string `json:"verb"`
	Tree   string `json:"tree"`
	Unit   string `json:"unit"`
	Winner string `json:"winner,omitempty"`
	DryRun bool   `json:"dry_run"`
	Held   string `json:"held,omitempty"` // control.Unit.Held before the command
}

func unitsHold(a *app) *cobra.Command {
	return unitsChange(a, "hold UNIT", "Apply nothing into a unit on this node, until it is let go",
		"Apply nothing into a unit on this node, until clsync units unhold UNIT. What is changed\n"+
			"here goes on to the others.", false,
		func(c *cobra.Command, client *control.Client, d unitDone, name string) error {
			return client.HoldUnit(c.Context(), d.Tree, name, true)
		})
}

func unitsUnhold(a *app) *cobra.Command {
	return unitsChange(a, "unhold UNIT", "Lift an operator's hold of a unit",
		"Let a unit go on that clsync units hold UNIT holds on this node. A split brain is\n"+
			"not ended by it: see clsync units resolve.", false,
		func(c *cobra.Command, client *control.Client, d unitDone, name string) error {
			return client.HoldUnit(c.Context(), d.Tree, name, false)
		})
}

func unitsResolve(a *app) *cobra.Command {
	return unitsChange(a, "resolve UNIT", "Decide whose variant of a split unit stays",
		"Decide whose variant of a unit stays that was changed on two sides while they were\n"+
			"apart. It becomes the unit on every node; each other variant is kept whole in the\n"+
			"conflict store of the node that had it. clsync units show UNIT names the sides.\n\n"+
			"After a decision this goes back to the variant that NODE has lost by it, as long as that is\n"+
			"kept: the unit is ended wherever it runs, and started on NODE.", true,
		func(c *cobra.Command, client *control.Client, d unitDone, name string) error {
			return client.ResolveUnit(c.Context(), d.Tree, name, d.Winner, d.DryRun)
		})
}

// unitsChange makes a command that changes something about one unit at once.
func unitsChange(a *app, use, short, long string, winner bool, do func(*cobra.Command, *control.Client, unitDone, string) error) *cobra.Command {
	var asJSON bool
	verb, _, _ := strings.Cut(use, " ")
	d := unitDone{Schema: "clsync/unit-" + verb + "/1", Verb: verb}
	var tree string
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Args: usageArgs(cobra.ExactArgs(1)),
		RunE: a.withUnit(&tree, func(c *cobra.Command, client *control.Client, args []string) error {
			if winner && d.Winner == "" {
				return usage("say whose variant stays: --winner NODE; clsync units show %s names the sides", signature.ShellWord(args[0]))
			}
			u, err := findUnit(c, client, tree, args[0])
			if err != nil {
				return err
			}
			d.Tree, d.Unit, d.Held = u.Tree, u.Unit, u.Held
			if winner || !d.DryRun { // even in a dry run, the daemon validates the winner
				if err := do(c, client, d, args[0]); err != nil {
					return err
				}
			}
			if asJSON {
				return printJSON(c.OutOrStdout(), d)
			}
			_, err = io.WriteString(c.OutOrStdout(), d.text())
			return err
		}),
	}
	if winner {
		c.Flags().StringVar(&d.Winner, "winner", "", "the node whose variant stays")
	}
	c.Flags().BoolVar(&d.DryRun, "dry-run", false, "say what would be done, and do nothing")
	c.Flags().BoolVar(&asJSON, "json", false, "print one JSON object")
	c.Flags().StringVar(&tree, "tree", "", "the tree, where several have such a unit")
	return c
}

func (d unitDone) text() string {
	did := map[string][2]string{
		"hold":       {"is held here from now on", "would be held here"},
		"unhold":     {"is no longer held by hand", "would no longer be held by hand"},
		"handover":   {"", "could be handed over"},
		"checkpoint": {"", "could have a checkpoint made"},
		"snapshot":   {"", "could have a snapshot taken"},
		"rollback":   {"", "could be put back to that snapshot"},
		"resolve":    {"becomes what it is on " + terminal(d.Winner), "would become what it is on " + terminal(d.Winner)},
	}[d.Verb]
	what := did[0]
	if d.DryRun {
		what = did[1]
	}
	return fmt.Sprintf("Unit %s of tree %s %s.\n", d.Unit, d.Tree, what)
}
