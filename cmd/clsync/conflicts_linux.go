package main

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/restore"
)

func conflictsCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "conflicts",
		Short: "What lost in a conflict and was kept",
		Long: "Where a path was changed on two nodes at once, all nodes show the same state and\n" +
			"keep the other one, with all its metadata. These commands show and restore it.\n" +
			"An ID may be cut short as long as it stays unique.",
		Args: usageArgs(cobra.NoArgs),
		RunE: needSub,
	}
	c.AddCommand(conflictsList(a), conflictsShow(a), conflictsDiff(a), conflictsRestore(a), conflictsDrop(a))
	return c
}

func conflictsList(a *app) *cobra.Command {
	return queryCommand(a, &cobra.Command{
		Use:   "list [TREE]",
		Short: "List what is kept, newest first",
		Args:  usageArgs(cobra.MaximumNArgs(1)),
	}, answer[[]control.Conflict]{
		ask: func(c *cobra.Command, client *control.Client, args []string) ([]control.Conflict, error) {
			return client.Conflicts(c.Context(), strings.Join(args, ""), "")
		},
		json: func(all []control.Conflict) any {
			return struct {
				Schema    string             `json:"schema"`
				Conflicts []control.Conflict `json:"conflicts"`
			}{"clsync/conflicts/1", all}
		},
		text: conflictsText,
	})
}

func conflictsText(all []control.Conflict) string {
	if len(all) == 0 {
		return "Nothing is kept.\n"
	}
	var rows, ids []string
	for _, k := range all {
		ids = append(ids, k.ID)
	}
	for i, id := range shortIDs(ids) {
		k := all[i]
		since, path := k.When.Local().Format(time.DateTime), k.Path
		if path == "" && k.When.Unix() == 0 {
			since, path = "unknown", "("+cmp.Or(k.Why, "its description is lost")+")"
		}
		rows = append(rows, strings.Join([]string{id, since, k.Tree, k.Type, bytesText(k.Size), k.Node, path}, "\t"))
	}
	var b strings.Builder
	table(&b, "ID\tKEPT SINCE\tTREE\tTYPE\tSIZE\tOF NODE\tPATH", rows)
	return strings.TrimPrefix(b.String(), "\n")
}

// findConflict returns the one kept state whose ID is id or begins with it.
func findConflict(ctx context.Context, client *control.Client, id string) (k control.Conflict, err error) {
	all, err := client.Conflicts(ctx, "", id)
	if err != nil {
		return k, err
	}
	var found []control.Conflict
	for _, k := range all {
		if k.ID == id {
			return k, nil
		}
		if id != "" {
			found = append(found, k)
		}
	}
	switch len(found) {
	case 0:
		return k, fmt.Errorf("nothing is kept under the ID %s; see: clsync conflicts list", terminal(id))
	case 1:
		return found[0], nil
	}
	return k, fmt.Errorf("%d kept states begin with %s; write more of it", len(found), terminal(id))
}

func conflictsShow(a *app) *cobra.Command {
	return queryCommand(a, &cobra.Command{
		Use:   "show ID",
		Short: "Show what is known of one kept state",
		Args:  usageArgs(cobra.ExactArgs(1)),
	}, answer[control.Conflict]{
		ask: func(c *cobra.Command, client *control.Client, args []string) (control.Conflict, error) {
			return findConflict(c.Context(), client, args[0])
		},
		json: itself[control.Conflict], text: conflictText,
	})
}

func conflictText(k control.Conflict) string {
	var b strings.Builder
	for _, row := range [][2]string{
		{"ID", k.ID}, {"Tree", k.Tree}, {"Path", k.Path}, {"Why", k.Why}, {"Kept since", k.When.Local().Format(time.DateTime)},
		{"Of node", k.Node}, {"Version", k.Version}, {"Shown now", k.Winner}, {"Type", k.Type}, {"Size", bytesText(k.Size)},
		{"Modified", k.MTime.Local().Format(time.DateTime)}, {"Kept as", k.Object},
	} {
		fmt.Fprintf(&b, "%-11s %s\n", row[0], or(row[1], "-"))
	}
	return b.String()
}

// withConflict looks up the state that the first argument names.
func (a *app) withConflict(do func(*cobra.Command, *control.Client, control.Conflict) error) func(*cobra.Command, []string) error {
	return a.withClient(func(c *cobra.Command, client *control.Client, args []string) error {
		k, err := findConflict(c.Context(), client, args[0])
		if err != nil {
			return err
		}
		return do(c, client, k)
	})
}

func conflictsRestore(a *app) *cobra.Command {
	var dir, as string
	c := &cobra.Command{
		Use:   "restore ID",
		Short: "Put a kept state back",
		Long: "Put a kept state back with all its metadata. It counts as a change made here and\n" +
			"now: all nodes get it, and what it replaces is kept in its turn. With --as it goes\n" +
			"to another path of the tree; with --to out of the tree, into a folder of this\n" +
			"machine, where nothing is overwritten. A whole unit changes places with what stands\n" +
			"there, if it runs nowhere.",
		Args: usageArgs(cobra.ExactArgs(1)),
	}
	c.Flags().StringVar(&dir, "to", "", "copy it into this folder instead")
	c.Flags().StringVar(&as, "as", "", "put it at this path of its tree instead")
	c.PreRunE = func(*cobra.Command, []string) error {
		if dir != "" && as != "" {
			return usage("--to and --as do not go together")
		}
		return nil
	}
	c.RunE = a.withConflict(func(c *cobra.Command, client *control.Client, k control.Conflict) error {
		where := k.Path
		if dir != "" {
			raw, err := k.RawPath()
			if err != nil {
				return err
			}
			object, err := k.ObjectPath()
			if err != nil {
				return err
			}
			name, escaped := path.Base(raw), path.Base(k.Path)
			if name == "." { // the whole tree is the unit
				name, escaped = k.Tree, k.Tree
			}
			if err := restore.Object(c.Context(), object, restore.Target{Root: dir, Path: name}); err != nil {
				return err
			}
			where = path.Join(dir, escaped)
		} else {
			as, err := inTree(c.Context(), client, &k.Tree, as)
			if err != nil {
				return err
			}
			if err := client.Restore(c.Context(), k.Tree, k.ID, as); err != nil {
				return err
			}
			where = or(as, where)
		}
		_, err := fmt.Fprintf(c.OutOrStdout(), "restored %s\n", terminal(where))
		return err
	})
	return c
}

func conflictsDrop(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "drop ID",
		Short: "Throw a kept state away for good",
		Long: "Throw a kept state away for good, on this node. One that belongs to a conflict which\n" +
			"is not decided yet is refused. What is older than keep_for, or more than keep_size,\n" +
			"goes by itself.",
		Args: usageArgs(cobra.ExactArgs(1)),
		RunE: a.withConflict(func(c *cobra.Command, client *control.Client, k control.Conflict) error {
			if err := client.Drop(c.Context(), k.Tree, k.ID); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "dropped %s, kept of %s\n", k.ID, terminal(k.Path))
			return err
		}),
	}
}
