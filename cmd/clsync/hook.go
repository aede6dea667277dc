package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/verdict"
)

func hookCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "hook",
		Short: "Try the programs that clsync asks",
		Args:  usageArgs(cobra.NoArgs),
		RunE:  needSub,
	}
	c.AddCommand(hookTest())
	return c
}

// A caseResult is the result of trying a policy on one case.
type caseResult struct {
	Case    string   `json:"case"`
	Class   string   `json:"class"`
	About   string   `json:"about"`
	Sides   []string `json:"sides"`
	Newest  string   `json:"newest,omitempty"` // the winner by the default policy
	Why     string   `json:"newest_why"`
	Outcome string   `json:"outcome"`
	Winner  string   `json:"winner,omitempty"`
	Defer   float64  `json:"defer_seconds,omitempty"`
	Reason  string   `json:"reason"`
	Error   string   `json:"error,omitempty"` // the program gave no answer
	Seconds float64  `json:"seconds"`
}

func hookTest() *cobra.Command {
	var asJSON, list bool
	var as string
	timeout := 30 * time.Second
	c := &cobra.Command{
		Use:   "test PROGRAM|POLICY [CASE]...",
		Short: "Try a split-brain program on recorded cases",
		Long: "Try a split-brain program, or one of the policies newest, most-changes, prefer:NODE\n" +
			"and manual, on recorded cases: what does it answer, and what would clsync do? A case\n" +
			"is the name of one that comes with clsync (--list), or a file, such as the daemon\n" +
			"leaves of each split brain. All that come with clsync are tried if none is named.\n" +
			"The program is run as the daemon runs it: in its cage, if you are root.\n" +
			"docs/hooks.md tells what it gets and what it may answer.",
		Args: func(c *cobra.Command, args []string) error {
			if list {
				return usageArgs(cobra.NoArgs)(c, args)
			}
			return usageArgs(cobra.MinimumNArgs(1))(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if list {
				return listCases(c.OutOrStdout())
			}
			program := args[0]
			if strings.Contains(program, "/") { // a path, possibly relative
				var err error
				if program, err = filepath.Abs(program); err != nil {
					return err
				}
			}
			policy, err := verdict.ParsePolicy(program)
			if err != nil {
				return usage("%v", err)
			}
			cases, err := findCases(args[1:])
			if err != nil {
				return err
			}
			ask, err := deciderFor(policy, timeout, as)
			if err != nil {
				return err
			}
			var all []caseResult
			failed := false
			for _, k := range cases {
				r := tryCase(c, k, ask)
				failed = failed || r.Error != ""
				all = append(all, r)
				if !asJSON {
					if _, err := io.WriteString(c.OutOrStdout(), caseResultText(r)); err != nil {
						return err
					}
				}
			}
			if asJSON {
				if err := printJSON(c.OutOrStdout(), struct {
					Schema string       `json:"schema"`
					Cases  []caseResult `json:"cases"`
				}{"clsync/hook-test/1", all}); err != nil {
					return err
				}
			}
			if failed {
				return errNo
			}
			return nil
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print one JSON object")
	c.Flags().BoolVar(&list, "list", false, "list the cases that come with clsync")
	c.Flags().DurationVar(&timeout, "timeout", timeout, "how long the program may run")
	c.Flags().StringVar(&as, "user", "", "run it as this user")
	return c
}

func listCases(w io.Writer) error {
	cases, err := verdict.Cases()
	if err != nil {
		return err
	}
	for _, c := range cases {
		if _, err := fmt.Fprintf(w, "%-12s %s\n", c.Name, c.About); err != nil {
			return err
		}
	}
	return nil
}

// findCases returns the cases of these names; all if there are none.
func findCases(names []string) ([]verdict.Case, error) {
	ours, err := verdict.Cases()
	if err != nil || len(names) == 0 {
		return ours, err
	}
	var found []verdict.Case
	for _, name := range names {
		if i := slices.IndexFunc(ours, func(c verdict.Case) bool { return c.Name == name }); i >= 0 {
			found = append(found, ours[i])
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			if !strings.Contains(name, "/") {
				err = fmt.Errorf("no case %s, and no file of that name; see: clsync hook test --list", terminal(name))
			}
			return nil, err
		}
		c, err := verdict.ReadCase(name, text)
		if err != nil {
			return nil, err
		}
		found = append(found, c)
	}
	return found, nil
}

type askFunc func(*cobra.Command, verdict.Facts) (verdict.Answer, error)

// deciderFor returns the function that evaluates a policy or runs its program.
func deciderFor(p verdict.Policy, timeout time.Duration, as string) (askFunc, error) {
	if p.Rule != verdict.Program {
		if as != "" {
			return nil, usage("%s is not a program, so --user does not apply", p)
		}
		return func(_ *cobra.Command, f verdict.Facts) (verdict.Answer, error) { return verdict.Decide(p, f), nil }, nil
	}
	if err := hook.Check(p.Program); err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	j := hook.Judge{Program: p.Program, Timeout: timeout, Cage: &hook.Cage{Helper: []string{self, "cage"}}}
	if as != "" {
		if j.User, err = hook.LookupUser(as); err != nil {
			return nil, err
		}
	}
	return func(c *cobra.Command, f verdict.Facts) (verdict.Answer, error) { return j.Decide(c.Context(), f) }, nil
}

func tryCase(c *cobra.Command, k verdict.Case, ask askFunc) caseResult {
	newest := verdict.Decide(verdict.Policy{}, k.Facts)
	r := caseResult{Case: k.Name, Class: string(k.Facts.Class), About: k.About, Newest: newest.Winner, Why: newest.Reason}
	for _, s := range k.Facts.Sides {
		r.Sides = append(r.Sides, s.Name)
	}
	begun := time.Now()
	a, err := ask(c, k.Facts)
	r.Seconds = time.Since(begun).Seconds()
	r.Outcome, r.Winner, r.Defer, r.Reason = a.Outcome.String(), a.Winner, a.Defer.Seconds(), a.Reason
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

func caseResultText(r caseResult) string {
	does, answer := "", strings.TrimSpace(r.Outcome+" "+r.Winner)
	switch {
	case r.Error != "":
		does, answer = "holds the unit and raises an alarm: "+r.Error, "none"
	case r.Outcome == verdict.Hold.String():
		does = "holds the unit until an operator says: " + r.Reason
	case r.Outcome == verdict.Defer.String():
		does = fmt.Sprintf("holds the unit and asks again in %.0f s: %s", r.Defer, r.Reason)
	default:
		does = fmt.Sprintf("makes the variant of %s stay everywhere and keeps the other aside: %s", r.Winner, r.Reason)
		if r.Outcome == verdict.KeepBoth.String() {
			does = fmt.Sprintf("makes the variant of %s stay everywhere and keeps the other aside for good: %s", r.Winner, r.Reason)
		}
	}
	newest := r.Newest
	if newest == "" {
		newest = "hold"
	}
	var b strings.Builder
	for _, row := range [][2]string{
		{r.Case, r.About},
		{"  sides", strings.Join(r.Sides, ", ")},
		{"  newest", newest + ": " + r.Why},
		{"  answer", answer},
		{"  clsync", does},
	} {
		fmt.Fprintf(&b, "%-12s %s\n", terminal(row[0]), terminal(strings.ReplaceAll(row[1], "\n", " ")))
	}
	return b.String()
}
