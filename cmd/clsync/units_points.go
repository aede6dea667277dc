package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

// pointsText formats the state of a unit's points for a table cell.
func pointsText(b control.Behind) string {
	switch b.Points {
	case control.PointsOff:
		return "none"
	case control.PointsInconsistent:
		return "NOT CONSISTENT"
	case "": // a daemon of the first release
		return "-"
	}
	return "every " + time.Duration(b.IntervalSeconds*float64(time.Second)).Round(100*time.Millisecond).String()
}

// pointsLine describes a unit's points in full.
func pointsLine(b control.Behind) string {
	text := pointsText(b)
	if b.Node != "" {
		text += ", by " + b.Node
	}
	if b.FrozenSeconds > 0 {
		text += fmt.Sprintf(", frozen for %.3f s", b.FrozenSeconds)
	}
	if b.Reason != "" {
		text += ": " + b.Reason
	}
	return text
}

func behindTable(b *strings.Builder, s control.Status) {
	var rows []string
	for _, t := range s.Trees {
		for _, u := range t.Behind {
			rows = append(rows, strings.Join([]string{t.Name, u.Unit, or(u.Node, "-"), lagText(u.Seconds), pointsText(u)}, "\t"))
		}
	}
	table(b, "TREE\tUNIT\tRUNS ON\tBEHIND\tPOINTS", rows)
}

// aboutUnit makes a command that prints something about the unit which its argument names.
func aboutUnit[T any](a *app, use, short string, ask func(c *cobra.Command, client *control.Client, tree, name string) (T, error), text func(T) string) *cobra.Command {
	var tree string
	c := queryCommand(a, &cobra.Command{Use: use, Short: short, Args: usageArgs(cobra.ExactArgs(1))}, answer[T]{
		ask: func(c *cobra.Command, client *control.Client, args []string) (v T, err error) {
			name, err := inTree(c.Context(), client, &tree, args[0])
			if err != nil {
				return v, err
			}
			return ask(c, client, tree, name)
		},
		json: itself[T], text: text,
	})
	c.Flags().StringVar(&tree, "tree", "", "the tree, where several have such a unit")
	return c
}

func unitsHistory(a *app) *cobra.Command {
	return aboutUnit(a, "history UNIT", "Tell when and why a unit has moved",
		func(c *cobra.Command, client *control.Client, tree, name string) (control.History, error) {
			return client.UnitHistory(c.Context(), tree, name)
		}, historyText)
}

func historyText(h control.History) string {
	var rows []string
	for _, m := range h.Moves {
		rows = append(rows, m.When.Local().Format(time.DateTime)+"\t"+m.Node+"\t"+m.What)
	}
	var b strings.Builder
	if table(&b, "WHEN\tNODE\tWHAT", rows); len(rows) == 0 {
		b.WriteString("It has not moved.\n")
	}
	if len(h.Unasked) > 0 {
		fmt.Fprintf(&b, "Could not be asked: %s.\n", strings.Join(h.Unasked, ", "))
	}
	return strings.TrimPrefix(b.String(), "\n")
}

func unitsSnapshot(a *app) *cobra.Command {
	return unitsRun(a, "snapshot UNIT NAME", "Keep a snapshot of a unit on this node",
		"Keep a snapshot of a unit on this node, until clsync conflicts drop removes it. Where the\n"+
			"unit runs, it is frozen only while its last changes are copied. On another node the\n"+
			"snapshot is of the last point there.",
		2, func(c *cobra.Command, client *control.Client, u control.Unit, args []string, dry bool) error {
			return client.SnapshotUnit(c.Context(), u.Tree, args[0], args[1], dry)
		})
}

func unitsRollback(a *app) *cobra.Command {
	return unitsRun(a, "rollback UNIT NAME", "Roll a unit back to a snapshot, on all nodes",
		"Roll a unit back to a snapshot of this node, on all nodes. If it runs, it is ended wherever\n"+
			"that is, and started here. The snapshot stays, and what it replaces is kept whole in the\n"+
			"conflict store.",
		2, func(c *cobra.Command, client *control.Client, u control.Unit, args []string, dry bool) error {
			return client.RollBackUnit(c.Context(), u.Tree, args[0], args[1], dry)
		})
}

type (
	snapshotList struct {
		Schema    string     `json:"schema"`
		Snapshots []snapshot `json:"snapshots"`
	}
	snapshot struct {
		Name string `json:"name"`
		control.Conflict
	}
)

func unitsSnapshots(a *app) *cobra.Command {
	return aboutUnit(a, "snapshots UNIT", "List the snapshots of a unit on this node", findSnapshots, func(l snapshotList) string {
		var rows []string
		for _, s := range l.Snapshots {
			rows = append(rows, strings.Join([]string{s.Name, s.When.Local().Format(time.DateTime), bytesText(s.Size), s.ID}, "\t"))
		}
		var b strings.Builder
		table(&b, "NAME\tTAKEN\tSIZE\tID", rows)
		return or(strings.TrimPrefix(b.String(), "\n"), "There is no snapshot of it on this node.\n")
	})
}

func findSnapshots(c *cobra.Command, client *control.Client, tree, name string) (snapshotList, error) {
	l := snapshotList{Schema: "clsync/unit-snapshots/1", Snapshots: []snapshot{}}
	u, err := findUnit(c, client, tree, name)
	if err != nil {
		return l, err
	}
	kept, err := client.Conflicts(c.Context(), u.Tree, control.SnapshotCase)
	for _, k := range kept {
		caseID, _, _ := strings.Cut(k.ID, "/")
		if name, ok := strings.CutPrefix(caseID, control.SnapshotCase); ok && k.Path == u.Unit {
			l.Snapshots = append(l.Snapshots, snapshot{name, k})
		}
	}
	return l, err
}
