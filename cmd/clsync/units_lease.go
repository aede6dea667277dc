package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

func unitsClaim(a *app) *cobra.Command {
	var tree string
	var ask control.ClaimAsk
	var asJSON bool
	var wait time.Duration
	c := &cobra.Command{
		Use:   "claim UNIT",
		Short: "Become the one node that holds a unit, or fail",
		Long: "Become the one node that holds a unit, by a majority of the configured voters. First all\n" +
			"its changes on other nodes are applied here. The exit status is 0 if the unit is held here\n" +
			"now, and something else if it is not, or if that is not known: start what is in it only\n" +
			"after a 0. docs/leases.md says under which assumptions nobody else holds it then.",
		Args: usageArgs(cobra.ExactArgs(1)),
		RunE: a.withUnit(&tree, func(c *cobra.Command, client *control.Client, args []string) error {
			var got control.Claimed
			var err error
			for end := time.Now().Add(wait); ; {
				if got, err = client.ClaimUnit(c.Context(), tree, args[0], ask); err == nil {
					break
				}
				if !errors.Is(err, control.ErrRefused) || ask.DryRun || time.Now().After(end) {
					return err
				}
				if err := awaitNextClaim(c.Context(), client, tree, args[0], time.Until(end)); err != nil {
					return err
				}
			}
			if asJSON {
				return printJSON(c.OutOrStdout(), got)
			}
			_, err = io.WriteString(c.OutOrStdout(), claimedText(got))
			return err
		}),
	}
	c.Flags().BoolVar(&ask.Alone, "alone", false, "without a majority, if others do not answer and none refuses: they may hold it too")
	c.Flags().BoolVar(&ask.Stopped, "stopped", false, "nothing runs in it yet for certain: the hook is not asked")
	c.Flags().BoolVar(&ask.Outdated, "outdated", false, "even if changes of a connected node cannot land here: they lose")
	c.Flags().DurationVar(&wait, "wait", 0, "try again for so long, as after another node has died")
	c.Flags().BoolVar(&ask.DryRun, "dry-run", false, "say whether it would be granted, and claim nothing")
	c.Flags().BoolVar(&asJSON, "json", false, "print one JSON object")
	c.Flags().StringVar(&tree, "tree", "", "the tree, where several have such a unit")
	return c
}

// The shortest and the longest time between two tries of --wait. A try also finds out that the unit is gone.
const (
	claimAgain  = 300 * time.Millisecond
	claimAnyway = time.Minute
)

// awaitNextClaim waits until another try may succeed, or the time that is left has passed.
func awaitNextClaim(ctx context.Context, client *control.Client, tree, unit string, left time.Duration) error {
	bounded, cancel := context.WithTimeout(ctx, min(left, claimAnyway))
	defer cancel()
	soonest, pause := time.Now().Add(claimAgain), claimAgain
	// After an error the next try tells whether it matters.
	if waited, _ := client.AwaitVacancy(bounded, tree, unit); waited {
		pause = max(time.Until(soonest), rand.N(claimAgain)) // standbys that claim at the same moment would split the votes
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(pause):
		return nil
	}
}

func claimedText(c control.Claimed) string {
	var b strings.Builder
	if c.DryRun {
		fmt.Fprintf(&b, "%s would be held here.\n", c.Unit)
	} else {
		fmt.Fprintf(&b, "%s is held here, epoch %d.\n", c.Unit, c.Epoch)
	}
	if c.Alone {
		b.WriteString("There is no majority: another node may hold it too.\n")
	}
	if c.Point != nil {
		fmt.Fprintf(&b, "%s.\n", c.Point)
	}
	if c.Pending > 0 {
		fmt.Fprintf(&b, "%d paths (%s) that others changed have not landed here; see: clsync units show %s\n", c.Pending, bytesText(c.PendingBytes), shellWord(c.Unit))
	}
	for _, n := range c.Unheard {
		fmt.Fprintf(&b, "What %s changed last may be missing here: %s.\n", n.Node, n.Reason)
	}
	for _, n := range c.Absent {
		since := "since before the daemon began"
		if n.Since != nil {
			since = "since " + n.Since.Local().Format(time.DateTime)
		}
		fmt.Fprintf(&b, "%s has not been connected %s: what it changed last may be missing here.\n", n.Node, since)
	}
	return b.String()
}

func unitsYield(a *app) *cobra.Command {
	var tree string
	var ask control.YieldAsk
	var asJSON bool
	c := &cobra.Command{
		Use:   "yield UNIT",
		Short: "Release this node's lease of a unit",
		Long: "Release this node's lease of a unit, so that others need not wait until its lease has\n" +
			"run out. First another node applies all its changes, if one is connected; that is waited for\n" +
			"no longer than 30 s. Refused while the hook running says that it runs here, or does not\n" +
			"know, and while a handover or rollback is starting it here.",
		Args: usageArgs(cobra.ExactArgs(1)),
		RunE: a.withUnit(&tree, func(c *cobra.Command, client *control.Client, args []string) error {
			got, err := client.YieldUnit(c.Context(), tree, args[0], ask)
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(c.OutOrStdout(), got)
			}
			_, err = io.WriteString(c.OutOrStdout(), yieldedText(got))
			return err
		}),
	}
	c.Flags().BoolVar(&ask.Stopped, "stopped", false, "what ran in it has ended for certain: the hook is not asked")
	c.Flags().BoolVar(&ask.DryRun, "dry-run", false, "say whether it is held here, and release nothing")
	c.Flags().BoolVar(&asJSON, "json", false, "print one JSON object")
	c.Flags().StringVar(&tree, "tree", "", "the tree, where several have such a unit")
	return c
}

func yieldedText(y control.Yielded) string {
	switch {
	case !y.Held:
		return y.Unit + " is not held here.\n"
	case y.DryRun:
		return y.Unit + " would be let go.\n"
	case y.AppliedOn == "":
		return y.Unit + " is let go. NOT ALL OF IT is on another node: keep this one up until it is.\n"
	}
	return fmt.Sprintf("%s is let go; all of it is on %s.\n", y.Unit, y.AppliedOn)
}

// leaseText formats a unit's holder for a table cell.
func leaseText(l *control.Lease) string {
	switch {
	case l == nil || l.Holder == "":
		return "-"
	case l.Losing:
		return l.Holder + " LOSING"
	case l.Alone:
		return l.Holder + " ALONE"
	}
	return l.Holder
}

// leaseLine describes a lease in full.
func leaseLine(l *control.Lease) string {
	if l == nil {
		return ""
	}
	var parts []string
	switch {
	case l.Holder == "" && l.Epoch == 0:
		return "no holder is known here"
	case l.Holder == "":
		parts = append(parts, fmt.Sprintf("no holder is known here, the last epoch known was %d", l.Epoch))
	default:
		parts = append(parts, fmt.Sprintf("held by %s, epoch %d", l.Holder, l.Epoch))
	}
	if l.Seconds > 0 {
		parts = append(parts, fmt.Sprintf("for %.1f s if it is not renewed", l.Seconds))
	}
	if l.Alone {
		parts = append(parts, "without a majority")
	}
	if l.Losing {
		parts = append(parts, "cannot be renewed: what runs is being stopped")
	}
	if l.Rival != "" {
		parts = append(parts, fmt.Sprintf("HELD ALSO by %s, epoch %d: end it on one of the two, and there: clsync units yield", l.Rival, l.RivalEpoch))
	}
	return strings.Join(parts, ", ")
}
