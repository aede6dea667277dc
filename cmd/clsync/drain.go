package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

func drainCommand(a *app) *cobra.Command {
	var undo bool
	c := &cobra.Command{
		Use:   "drain",
		Short: "Move all units that run here to other nodes, for maintenance",
		Long: "Hand all units that run here over to the other nodes, in turn. From then on this node\n" +
			"takes no unit, also after a reboot; it goes on replicating and voting. With --undo it\n" +
			"takes units again, and those that were moved come back. Either may be run again.",
		Args: usageArgs(cobra.NoArgs),
		RunE: a.withClient(func(c *cobra.Command, client *control.Client, _ []string) error {
			d, err := client.Drain(c.Context(), !undo)
			if err != nil {
				return err
			}
			if undo {
				return recallAll(c, client, d.Units)
			}
			return moveAll(c, client)
		}),
	}
	c.Flags().BoolVar(&undo, "undo", false, "take units again, and have those back that were moved")
	return c
}

func moveAll(c *cobra.Command, client *control.Client) (failed error) {
	units, err := client.Units(c.Context(), "")
	if err != nil {
		return err
	}
	nodes, err := otherNodes(c.Context(), client)
	if err != nil {
		return err
	}
	units = slices.DeleteFunc(units, func(u control.Unit) bool {
		return u.Here != "runs" && u.Here != "unknown" && (u.Lease == nil || !u.Lease.Here)
	})
	for i, u := range units {
		fmt.Fprintf(c.OutOrStdout(), "[%d/%d] %s\n", i+1, len(units), u.Unit)
		to, err := moveAway(c, client, u, nodes)
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s is still here: %w", u.Unit, err))
		} else if at := slices.Index(nodes, to); at >= 0 { // the next one goes to another node
			nodes = append(slices.Delete(nodes, at, at+1), to)
		}
	}
	if failed != nil {
		return fmt.Errorf("%w\nMend that and drain again, or give up: clsync drain --undo", failed)
	}
	_, err = fmt.Fprintln(c.OutOrStdout(), "Nothing runs here, and nothing will until: clsync drain --undo")
	return err
}

// moveAway hands a unit over to the first of the nodes that can take it.
func moveAway(c *cobra.Command, client *control.Client, u control.Unit, nodes []string) (to string, err error) {
	name, err := control.Unescape(u.Unit)
	if err != nil {
		return "", err
	}
	if u.Here == "stands still" {
		y, err := client.YieldUnit(c.Context(), u.Tree, name, control.YieldAsk{})
		if err == nil {
			_, err = fmt.Fprint(c.OutOrStdout(), yieldedText(y))
		}
		return "", err
	}
	refused := errors.New("no other node can take it")
	for _, to := range nodes {
		if err := client.HandOver(c.Context(), u.Tree, name, to, true); err != nil {
			refused = errors.Join(refused, err)
			continue
		}
		if err := client.HandOver(c.Context(), u.Tree, name, to, false); err != nil {
			return "", err
		}
		run, err := follow(c, client, u.Tree, name, c.OutOrStdout())
		if err == nil && run.Error != "" {
			err = errors.New(run.Error)
		}
		if err == nil {
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s runs on %s.\n", u.Unit, to)
		}
		return to, err
	}
	return "", refused
}

func recallAll(c *cobra.Command, client *control.Client, units []control.UnitName) (failed error) {
	fmt.Fprintln(c.OutOrStdout(), "This node takes units again.")
	for i, u := range units {
		fmt.Fprintf(c.OutOrStdout(), "[%d/%d] %s\n", i+1, len(units), u.Unit)
		switch from, err := client.RecallUnit(c.Context(), u); {
		case err != nil:
			failed = errors.Join(failed, fmt.Errorf("%s has not come back: %w", u.Unit, err))
		case from == "":
			fmt.Fprintf(c.OutOrStdout(), "%s runs on no other connected node, and is left as it is.\n", u.Unit)
		default:
			fmt.Fprintf(c.OutOrStdout(), "%s is back from %s.\n", u.Unit, from)
		}
	}
	return failed
}
