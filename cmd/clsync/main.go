// Read the CPU limit only at the start. Otherwise the runtime wakes up every second to check it.
//go:debug updatemaxprocs=0

// Command clsync keeps folders the same on several servers.
//
// "clsync node" is the daemon; the other sub-commands prepare it, check it, or
// ask it over its control socket. Called with options and no sub-command it is the
// classic program (package classic). docs/exit-codes.md lists the exit codes.
package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/cmd/clsync/classic"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
)

func main() {
	// rsync starts helpers by the thousand, so dispatch them before any other work.
	if len(os.Args) > 1 {
		if helper, ok := helpers[os.Args[1]]; ok {
			os.Exit(helper(os.Args[2:]))
		}
	}
	os.Exit(run(os.Args[1:], startNode))
}

// isClassic tells whether args are for the classic program: options and no sub-command. A sub-command
// must be the first argument, written in full. Without arguments, the classic program runs if it has a
// default configuration.
func isClassic(root *cobra.Command, args []string) bool {
	if len(args) == 0 {
		return classic.Configured()
	}
	return !isCommand(root, args[0]) && slices.ContainsFunc(args, func(a string) bool { return len(a) > 1 && a[0] == '-' })
}

func isCommand(root *cobra.Command, name string) bool {
	switch name {
	case "help", "completion", cobra.ShellCompRequestCmd, cobra.ShellCompNoDescRequestCmd: // cobra adds them late
		return true
	}
	return slices.ContainsFunc(root.Commands(), func(c *cobra.Command) bool { return c.Name() == name || c.HasAlias(name) })
}

// commandFirst moves a leading -c FILE behind the sub-command that follows it, as users of git or systemctl expect.
// The classic program refuses both -c and --config, so none of its command lines changes.
func commandFirst(root *cobra.Command, args []string) []string {
	n := 0
	switch {
	case len(args) == 0:
	case args[0] == "-c" || args[0] == "--config":
		n = 2
	case strings.HasPrefix(args[0], "--config="):
		n = 1
	}
	if n == 0 || len(args) <= n || !isCommand(root, args[n]) || args[n] == "live" { // its -c is rsync's, and FILE would be the source
		return args
	}
	return slices.Concat(args[n:n+1], args[:n], args[n+1:])
}

// run runs the program and returns its exit code. Tests call it directly.
func run(args []string, start starter) (code int) {
	defer func() {
		if bug := recover(); bug != nil {
			fmt.Fprintf(os.Stderr, "clsync: a bug in clsync: %v\n%s", bug, debug.Stack())
			code = exitBug
		}
	}()
	root := rootCommand(start)
	args = commandFirst(root, args)
	if len(args) == 1 && (args[0] == "--help" || args[0] == "-h") {
		fmt.Print(subCommands(root)) // the options of the classic program follow
	}
	if len(args) > 0 && strings.HasPrefix(args[0], "-") { // no sub-command begins with a dash
		return runClassic(args)
	}
	if isClassic(root, args) {
		return runClassic(args)
	}
	root.SetArgs(args)
	err := root.ExecuteContext(context.Background())
	if err != nil {
		printError(err)
	}
	return codeOf(err)
}

// subCommands returns the list of sub-commands for --help.
func subCommands(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("Sub-commands; clsync COMMAND --help tells more:\n")
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() {
			fmt.Fprintf(&b, "  %-13s %s\n", c.Name(), c.Short)
		}
	}
	b.WriteString("\nOptions without a sub-command are those of the classic program:\n\n")
	return b.String()
}

// runClassic is the classic program.
func runClassic(args []string) int {
	return classic.Main(args, classic.Host{
		Version: version(), Stdout: os.Stdout, Stderr: os.Stderr, Journal: toJournal(os.Stderr),
		NewLog: func(w io.Writer, level slog.Leveler) *slog.Logger { return newLog(w, "text", level, true) },
	})
}

// printError prints each line of err to standard error.
func printError(err error) {
	for line := range strings.SplitSeq(err.Error(), "\n") {
		if line != "" {
			fmt.Fprintf(os.Stderr, "clsync: %s\n", terminal(line))
		}
	}
}

// app is what the sub-commands share.
type app struct {
	start  starter
	config string // file, if named
	socket string // of the daemon, if named
}

func rootCommand(start starter) *cobra.Command {
	a := &app{start: start}
	root := &cobra.Command{
		Use:           "clsync",
		Short:         "Keep folders the same on several servers",
		Args:          usageArgs(cobra.NoArgs),
		RunE:          needSub,
		SilenceErrors: true,
		SilenceUsage:  true,

		SuggestionsMinimumDistance: 2,
	}
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return usage("%v; see: %s --help", err, c.CommandPath())
	})
	root.PersistentFlags().StringVarP(&a.config, "config", "c", "", "configuration file (default "+config.DefaultPath+")")
	root.PersistentFlags().StringVar(&a.socket, "socket", "", "control socket of the daemon (default: as configured)")
	root.AddCommand(nodeCommand(a), guardCommand(a), checkCommand(a), initCommand(a), inviteCommand(a), demoCommand(), keygenCommand(a), statusCommand(a),
		nodesCommand(a), liveCommand(), conflictsCommand(a), brakeCommand(a), unitsCommand(a), drainCommand(a), hookCommand(),
		joinCommand(a), acceptCommand(a), resyncCommand(a), verifyCommand(a), repairCommand(a), missingCommand(a), versionCommand())
	a.completeNames(root)
	return root
}

// file is the configuration file to use.
func (a *app) file() string {
	if a.config != "" {
		return a.config
	}
	return config.DefaultPath
}

// client returns a client for the configured control socket. If the default configuration is broken or
// the user may not read it, the default socket is used.
func (a *app) client() (*control.Client, error) {
	socket := a.socket
	if socket == "" {
		c, err := config.LoadNode(a.file())
		switch {
		case err == nil:
			socket = c.Socket()
		case a.config != "":
			return nil, err
		default:
			socket = "/run/clsync/" + config.SocketName
		}
	}
	return control.NewClient(socket), nil
}

// needSub is the RunE of a command that only groups sub-commands.
func needSub(c *cobra.Command, _ []string) error {
	c.SetOut(c.ErrOrStderr())
	if err := c.Help(); err != nil {
		return err
	}
	return usage("a sub-command is required")
}

// usageArgs turns the errors of check into usage errors.
func usageArgs(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		err := check(c, args)
		if err == nil {
			return nil
		}
		help := c.CommandPath() + " --help"
		if !c.HasParent() {
			help = "clsync help"
		}
		if near := c.SuggestionsFor(strings.Join(args, " ")); len(near) > 0 {
			return usage("%v; did you mean %q?", err, near[0])
		}
		return usage("%v; see: %s", err, help)
	}
}
