package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
)

func unitsCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "units",
		Short: "The parts of a tree that are consistent only as a whole, such as containers",
		Long: "A unit is a part of a tree that is consistent only as a whole: a container, say. The\n" +
			"configuration says which parts are units (unit = \"*\"), and where the programs are\n" +
			"that know about them (hooks). docs/units.md tells all of it.",
		Args: usageArgs(cobra.NoArgs),
		RunE: needSub,
	}
	c.PersistentPreRun = func(_ *cobra.Command, args []string) {
		if len(args) > 0 && strings.HasPrefix(args[0], "./-") { // as signature.ShellWord writes such a unit
			args[0] = args[0][2:]
		}
	}
	c.AddCommand(unitsList(a), unitsShow(a), unitsHandover(a), unitsCheckpoint(a), unitsClaim(a), unitsYield(a), unitsHold(a), unitsUnhold(a), unitsResolve(a),
		unitsHistory(a), unitsSnapshot(a), unitsSnapshots(a), unitsRollback(a))
	return c
}

func unitsList(a *app) *cobra.Command {
	return queryCommand(a, &cobra.Command{
		Use:   "list [TREE]",
		Short: "List the units, and where they run",
		Args:  usageArgs(cobra.MaximumNArgs(1)),
	}, answer[[]control.Unit]{
		ask: func(c *cobra.Command, client *control.Client, args []string) ([]control.Unit, error) {
			return client.Units(c.Context(), strings.Join(args, ""))
		},
		json: func(all []control.Unit) any {
			return struct {
				Schema string         `json:"schema"`
				Units  []control.Unit `json:"units"`
			}{"clsync/units/1", all}
		},
		text: unitsText,
	})
}

func unitsText(all []control.Unit) string {
	if len(all) == 0 {
		return "There are no units: no tree has a folder that unit = in its configuration names.\n"
	}
	var rows, notes []string
	for _, u := range all {
		if u.Behind.Points == control.PointsOff {
			notes = append(notes, fmt.Sprintf("Units of %s have no consistent points: %s.\n", u.Tree, u.Behind.Reason))
		}
		last := "-"
		if r := u.LastRun; r != nil {
			last = runText(*r)
		}
		rows = append(rows, strings.Join([]string{u.Tree, u.Unit, u.Here, fmt.Sprint(u.Pending), bytesText(u.PendingBytes), lagText(u.Seconds), fmt.Sprint(u.Undecided), leaseText(u.Lease), lagText(u.Behind.Seconds), pointsText(u.Behind), last}, "\t"))
	}
	var b strings.Builder
	table(&b, "TREE\tUNIT\tHERE\tPENDING\tBYTES\tFOR\tUNDECIDED\tHOLDER\tBEHIND\tPOINTS\tLAST RUN", rows)
	return strings.TrimPrefix(b.String(), "\n") + strings.Join(slices.Compact(notes), "")
}

func runText(r control.UnitRun) string {
	what := r.Verb
	if r.Peer != "" {
		what += " to " + r.Peer
	}
	switch {
	case r.Running && len(r.Phases) > 0:
		return what + ": " + r.Phases[len(r.Phases)-1].Name + " ..."
	case r.Running:
		return what + " ..."
	case r.Error != "":
		return what + " FAILED"
	}
	return what + " done"
}

// withUnit returns a RunE for a command whose first argument is a unit's name or the path of its folder.
func (a *app) withUnit(tree *string, do func(*cobra.Command, *control.Client, []string) error) func(*cobra.Command, []string) error {
	return a.withClient(func(c *cobra.Command, client *control.Client, args []string) (err error) {
		args = slices.Clone(args)
		if args[0], err = inTree(c.Context(), client, tree, args[0]); err != nil {
			return err
		}
		return do(c, client, args)
	})
}

// findUnit returns the unit of that name, in the tree named or in the only one that has it.
func findUnit(c *cobra.Command, client *control.Client, tree, name string) (control.Unit, error) {
	found, err := client.UnitsNamed(c.Context(), tree, name)
	if err != nil {
		return control.Unit{}, err
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		// The list leaves out the trees that do not run. A request for one unit names them.
		if _, err := client.LastRun(c.Context(), tree, name); errors.Is(err, control.ErrRefused) {
			return control.Unit{}, err
		}
		return control.Unit{}, fmt.Errorf("no unit %s; see: clsync units list", terminal(name))
	}
	return control.Unit{}, fmt.Errorf("%d trees have a unit %s; say which with --tree", len(found), terminal(name))
}

func unitsShow(a *app) *cobra.Command {
	return aboutUnit(a, "show UNIT", "Show what is known of one unit, and how its last handover went", findUnit, unitText)
}

func unitText(u control.Unit) string {
	var b strings.Builder
	for _, row := range [][2]string{
		{"Tree", u.Tree}, {"Unit", u.Unit}, {"Here", u.Here}, {"Closed", u.Closed}, {"Held", u.Held}, {"Lease", leaseLine(u.Lease)},
		{"Pending", fmt.Sprintf("%d paths, %s, for %s", u.Pending, bytesText(u.PendingBytes), lagText(u.Seconds))}, {"Undecided", fmt.Sprintf("%d paths", u.Undecided)},
		{"Points", pointsLine(u.Behind)}, {"Behind", lagText(u.Behind.Seconds)},
	} {
		fmt.Fprintf(&b, "%-10s %s\n", row[0], or(row[1], "-"))
	}
	if u.Waiting > 0 {
		fmt.Fprintf(&b, "%-10s %d paths were changed here, and are sent once a majority says that nobody else holds the unit\n", "Waiting", u.Waiting)
	}
	if u.Local > 0 {
		fmt.Fprintf(&b, "%-10s %d paths were changed here while another node held the unit; they are not sent\n", "Local", u.Local)
	}
	for _, s := range u.Sides {
		if s.Latest.IsZero() {
			fmt.Fprintf(&b, "%-10s %s has changed %d paths\n", "Side", s.Node, s.Changes)
			continue
		}
		fmt.Fprintf(&b, "%-10s %s has changed %d paths, the last at %s by its clock\n", "Side", s.Node, s.Changes, s.Latest.Local().Format(time.DateTime))
	}
	if len(u.Sides) > 0 {
		fmt.Fprintf(&b, "%-10s clsync units resolve %s --tree %s --winner NODE\n", "To decide", shellWord(u.Unit), u.Tree)
	}
	for _, d := range u.Decisions {
		fmt.Fprintf(&b, "%-10s %s by %s: the variant of %s stays; %s (case %s)\n", "Decided", d.When.Local().Format(time.DateTime), d.By, d.Winner, d.Why, d.Case)
	}
	for _, p := range u.Blocked {
		fmt.Fprintf(&b, "%-10s %s: %s\n", "Blocked", p.Path, p.Reason)
	}
	if r := u.LastRun; r != nil {
		fmt.Fprintf(&b, "%-10s %s, begun %s\n", "Last run", runText(*r), r.Began.Local().Format(time.DateTime))
		for _, p := range r.Phases {
			b.WriteString("           " + phaseText(p))
		}
		if r.Error != "" {
			fmt.Fprintf(&b, "           %s\n", r.Error)
		}
	}
	return b.String()
}

// lagText is for how long a unit has been behind.
func lagText(seconds float64) string {
	if seconds == 0 {
		return "-"
	}
	return ago(time.Duration(seconds * float64(time.Second)))
}

func phaseText(p control.Phase) string {
	switch {
	case p.Error != "":
		return fmt.Sprintf("%-10s %8.3f s  failed\n", p.Name, p.Seconds)
	case p.Done:
		return fmt.Sprintf("%-10s %8.3f s\n", p.Name, p.Seconds)
	}
	return p.Name + " ...\n"
}

func unitsHandover(a *app) *cobra.Command {
	return unitsRun(a, "handover UNIT NODE", "Move what runs in a unit to another node",
		"Move what runs in a unit to another node, without losing a write: a first pass while\n"+
			"it runs, then it is frozen, the last changes go over, it is started there and ended\n"+
			"here. Run it on the node where the unit runs. Should anything fail before the other\n"+
			"node has started it, it goes on here. It goes on when this command is ended; see:\n"+
			"clsync units show UNIT.",
		2, func(c *cobra.Command, client *control.Client, u control.Unit, args []string, dry bool) error {
			return client.HandOver(c.Context(), u.Tree, args[0], args[1], dry)
		})
}

func unitsCheckpoint(a *app) *cobra.Command {
	return unitsRun(a, "checkpoint UNIT", "Make one consistent state of a unit on all peers",
		"Make one consistent state of a unit on all peers that are there: a first pass while it\n"+
			"runs, then it is frozen until the last changes are applied.",
		1, func(c *cobra.Command, client *control.Client, u control.Unit, args []string, dry bool) error {
			return client.Checkpoint(c.Context(), u.Tree, args[0], dry)
		})
}

// unitsRun makes a command that starts an operation on a unit, prints its progress, and fails if it fails.
func unitsRun(a *app, use, short, long string, args int, begin func(*cobra.Command, *control.Client, control.Unit, []string, bool) error) *cobra.Command {
	var asJSON, dry bool
	var tree string
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Args: usageArgs(cobra.ExactArgs(args)),
		RunE: a.withUnit(&tree, func(c *cobra.Command, client *control.Client, args []string) error {
			u, err := findUnit(c, client, tree, args[0])
			if err != nil {
				return err
			}
			if err := begin(c, client, u, args, dry); err != nil {
				return err
			}
			verb, _, _ := strings.Cut(use, " ")
			out := c.OutOrStdout()
			if dry {
				d := unitDone{Schema: "clsync/unit-" + verb + "/1", Verb: verb, Tree: u.Tree, Unit: u.Unit, DryRun: true, Held: u.Held}
				if asJSON {
					return printJSON(out, d)
				}
				_, err = io.WriteString(out, d.text())
				return err
			}
			if asJSON {
				out = io.Discard
			}
			run, err := follow(c, client, u.Tree, args[0], out)
			if err != nil {
				return err
			}
			if asJSON {
				if err := printJSON(c.OutOrStdout(), run); err != nil {
					return err
				}
			}
			if run.Error != "" {
				return fmt.Errorf("%s of %s failed: %s", run.Verb, run.Unit, run.Error)
			}
			if !asJSON {
				_, err = fmt.Fprintf(out, "%-10s %8.3f s\n", "total", run.Seconds)
			}
			return err
		}),
	}
	c.Flags().BoolVar(&dry, "dry-run", false, "say whether it could begin, and do nothing")
	c.Flags().BoolVar(&asJSON, "json", false, "print one JSON object at the end")
	c.Flags().StringVar(&tree, "tree", "", "the tree, where several have such a unit")
	return c
}

// leftFrozen says what becomes of a unit whose daemon has ended in the middle of a run.
func leftFrozen(name string) string {
	return fmt.Sprintf("%[1]s may stand frozen here. As soon as clsync runs again it lets %[1]s go on, or ends it if the other\n"+
		"node has started it: systemctl start clsync. If that cannot be, and %[1]s runs nowhere else for certain,\n"+
		"do what the hook thaw does, of LXC: lxc-unfreeze -n %[1]s", signature.ShellWord(name))
}

const (
	followEvery       = 50 * time.Millisecond // how often a run is asked about
	frozenNoticeAfter = 2 * time.Second       // how long a frozen unit waits before the user is told
)

// waitsFrozen tells whether a run is in the phase after a failed one. That phase takes time only if
// the frozen unit waits for other nodes.
func waitsFrozen(r control.UnitRun) bool {
	n := len(r.Phases)
	return n > 1 && !r.Phases[n-1].Done && r.Phases[n-2].Error != ""
}

// follow prints the phases of a unit's run as they end, and returns it once it is over.
func follow(c *cobra.Command, client *control.Client, tree, name string, out io.Writer) (control.UnitRun, error) {
	printed, waits, warned := 0, time.Now(), false
	for {
		last, err := client.LastRun(c.Context(), tree, name)
		if errors.Is(err, control.ErrUnreachable) {
			return control.UnitRun{}, fmt.Errorf("%w\n%s", err, leftFrozen(name))
		}
		if err != nil {
			return control.UnitRun{}, err
		}
		if last == nil {
			return control.UnitRun{}, fmt.Errorf("the daemon has been started anew meanwhile; see: clsync units show %s", signature.ShellWord(name))
		}
		run := *last
		for ; printed < len(run.Phases) && run.Phases[printed].Done; printed++ {
			if _, err := io.WriteString(out, phaseText(run.Phases[printed])); err != nil {
				return run, err
			}
		}
		if !run.Running {
			return run, nil
		}
		if !waitsFrozen(run) {
			waits = time.Now()
		} else if !warned && time.Since(waits) > frozenNoticeAfter {
			warned = true
			if _, err := fmt.Fprintf(out, "%s stands frozen until others answer. For advice: clsync status\n", terminal(name)); err != nil {
				return run, err
			}
		}
		select {
		case <-c.Context().Done():
			return run, c.Context().Err()
		case <-time.After(followEvery):
		}
	}
}
