package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

func verifyCommand(a *app) *cobra.Command {
	var deep bool
	c := &cobra.Command{
		Use:   "verify [TREE [PATH]]",
		Short: "Compare a tree on all nodes, and say in what they differ and why",
		Long: "Compare a tree, or all of them, or what is at and beneath one path, on all nodes that\n" +
			"have it. What is on its way is checked again and told apart from what is wrong.\n" +
			"--deep has every node read its contents again from the disk, which takes a while and\n" +
			"can be broken off. Nothing is changed anywhere.\n\n" +
			"Exits with 0 if all nodes have the same, 1 if something differs or no node knows the\n" +
			"path, 75 if nothing is found to differ but a node could not be asked, there is no\n" +
			"other, or something is still on its way.\n" +
			"docs/verify.md says what the kinds of differences mean and what to do about them.",
		Args: usageArgs(cobra.MaximumNArgs(2)),
	}
	asJSON := jsonFlag(c)
	c.Flags().BoolVar(&deep, "deep", false, "read all contents again, on every node")
	c.RunE = a.withClient(func(c *cobra.Command, client *control.Client, args []string) error {
		trees, path, err := treesAndPath(c, client, args)
		if err != nil {
			return err
		}
		out, all := c.OutOrStdout(), []control.Verification{}
		for _, tree := range trees {
			v, err := client.Verify(c.Context(), tree, path, deep, progressOf(tree))
			if err != nil {
				return err
			}
			all = append(all, v)
			if !*asJSON {
				if _, err := fmt.Fprint(out, verificationText(v)); err != nil {
					return err
				}
			}
		}
		if *asJSON {
			err := printJSON(out, struct {
				Schema string                 `json:"schema"`
				Trees  []control.Verification `json:"trees"`
			}{"clsync/verify/1", all})
			if err != nil {
				return err
			}
		}
		return verifyExit(all)
	})
	return c
}

// treesAndPath parses [TREE [PATH]]. Without TREE it returns all trees; an empty path means the whole tree.
func treesAndPath(c *cobra.Command, client *control.Client, args []string) (trees []string, path string, err error) {
	switch len(args) {
	case 2:
		path, err := inTree(c.Context(), client, &args[0], args[1])
		if path == "." {
			path = ""
		}
		return args[:1], path, err
	case 1:
		return args, "", nil
	}
	s, err := client.Status(c.Context())
	for _, t := range s.Trees {
		trees = append(trees, t.Name)
	}
	return trees, "", err
}

// progressOf returns a function that prints how much has been read, on a terminal only.
func progressOf(tree string) func(control.VerifyProgress) {
	if !onTerminal(os.Stderr) {
		return func(control.VerifyProgress) {}
	}
	return func(p control.VerifyProgress) {
		fmt.Fprintf(os.Stderr, "\r\x1b[K%s: %d paths, %s read\r", terminal(tree), p.Paths, bytesText(p.Bytes))
	}
}

func verifyExit(all []control.Verification) error {
	whole := true
	for _, v := range all {
		if !v.Same() {
			return errNo
		}
		whole = whole && v.Whole()
	}
	if !whole {
		return exitError{code: exitAgain}
	}
	return nil
}

func verificationText(v control.Verification) string {
	var b strings.Builder
	what := "Tree " + terminal(v.Tree)
	if v.Path != "" {
		what += ", " + v.Path
	}
	wrong := 0
	for _, d := range v.Differences {
		if !d.Passing {
			wrong++
		}
	}
	switch {
	case wrong > 0:
		fmt.Fprintf(&b, "%s: NOT the same on all nodes; differences: %s%d.\n", what, moreThan(v.More), wrong)
	case v.Alone():
		fmt.Fprintf(&b, "%s: compared with NO other node: none that has this tree is connected.\nLook: clsync status\n", what)
	case !v.Whole():
		fmt.Fprintf(&b, "%s: nothing is found to differ, but not all could be compared.\n", what)
	default:
		fmt.Fprintf(&b, "%s: the same on all nodes.\n", what)
	}
	var rows []string
	for _, n := range v.Nodes {
		state, read := "compared", "-"
		switch {
		case n.Unreachable != "":
			state = "NOT COMPARED: " + n.Unreachable
		case n.More:
			state = "compared; more is under way or stuck there than it tells"
		}
		if v.Deep && n.Unreachable == "" {
			read = bytesText(n.Bytes)
		}
		rows = append(rows, fmt.Sprintf("%s\t%d\t%s\t%s", n.Name, n.Paths, read, state))
	}
	table(&b, "NODE\tPATHS\tREAD\tSTATE", rows)
	rows = nil
	for _, d := range v.Differences {
		node := d.Node
		if d.With != "" {
			node += " and " + d.With
		}
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s", d.Kind, node, d.Path, d.Reason))
	}
	table(&b, "WHAT\tNODE\tPATH\tWHY", rows)
	return b.String()
}

func moreThan(more bool) string {
	if more {
		return "more than "
	}
	return ""
}
