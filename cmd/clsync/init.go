package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/trust"
)

// initOptions is the input of "clsync init".
type initOptions struct {
	name, cluster, keyFile, stateDir, runDir string
	seeds, trees                             []string
	newCluster                               bool
	from                                     string

	invitation config.Invitation
	keys       trust.Keys // to be written: the invitation's, or new ones
}

func initCommand(a *app) *cobra.Command {
	var in initOptions
	c := &cobra.Command{
		Use:   "init",
		Short: "Write a first configuration and make this node's key",
		Long: "Write a commented configuration file and make this node's own key. With\n" +
			"--new-cluster a cluster key is made as well. With --from the key and the cluster's\n" +
			"settings come from an invitation. Nothing that exists is overwritten.",
		Example: "  clsync init --new-cluster --tree www=/srv/www    # on the first node; on the others:\n" +
			"  ssh root@server1 clsync invite | clsync init --from - --tree www=/srv/www",
		Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if in.from != "" {
				err = in.readInvitation(c.InOrStdin())
			} else if in.newCluster {
				in.keys, err = freshKeys()
			}
			if err != nil {
				return err
			}
			return in.run(c.Context(), c.OutOrStdout(), a.file())
		},
	}
	f := c.Flags()
	f.StringVar(&in.name, "name", "", "this node's name (default: the host name)")
	f.StringVar(&in.cluster, "cluster", "", "the cluster's name")
	f.StringVar(&in.keyFile, "key-file", "", "the cluster key's file")
	f.StringVar(&in.stateDir, "state-dir", "", "folder for index and node key")
	f.StringVar(&in.runDir, "run-dir", "", "folder for the control socket")
	f.StringSliceVar(&in.seeds, "seed", nil, "address of another node; may be repeated")
	f.StringSliceVar(&in.trees, "tree", nil, "a tree, as NAME=PATH; may be repeated")
	f.BoolVar(&in.newCluster, "new-cluster", false, "make a cluster key too")
	f.StringVar(&in.from, "from", "", "join by the invitation in `FILE`; - is standard input")
	return c
}

// settings merges the flags over the invitation's settings.
func (in *initOptions) settings() (set config.Settings, trees []config.Settings, err error) {
	set = config.Settings{}
	maps.Copy(set, in.invitation.Settings)
	for key, v := range map[string]string{
		"name": in.name, "cluster": in.cluster, "key_file": in.keyFile, "state_dir": in.stateDir, "run_dir": in.runDir,
	} {
		if v != "" {
			set[key] = v
		}
	}
	var seeds []string
	for _, seed := range slices.Concat(in.seeds, in.invitation.Seeds) {
		if !slices.Contains(seeds, seed) {
			seeds = append(seeds, seed)
			set["gossip.seeds"] = seeds
		}
	}
	if in.keys.Observer() {
		set["observer"] = true
	}
	for _, s := range in.trees {
		name, path, ok := strings.Cut(s, "=")
		if !ok || !utf8.ValidString(path) {
			return nil, nil, usage("--tree %s: want NAME=PATH, in UTF-8", s)
		}
		rules, offered := in.invitation.Trees[name]
		if in.from != "" && !offered {
			return nil, nil, usage("the invitation has no tree %s. %s", name, in.offer())
		}
		tree := config.Settings{}
		maps.Copy(tree, rules)
		tree["tree.name"], tree["tree.path"] = name, path
		trees = append(trees, tree)
	}
	return set, trees, nil
}

// text generates and validates the configuration file.
func (in *initOptions) text(ctx context.Context, file string) (string, *config.Config, error) {
	set, trees, err := in.settings()
	if err != nil {
		return "", nil, err
	}
	c, err := config.Parse(file, config.Template(set, trees...))
	if err != nil {
		if in.from != "" && strings.Contains(err.Error(), "voters") {
			err = fmt.Errorf("%w\nthe voters are those of %s: add this node to them on all nodes, and invite again", err, in.invitation.From)
		}
		return "", nil, fmt.Errorf("the file would be wrong:\n%w", err)
	}
	if c.Name == in.invitation.From {
		return "", nil, usage("the node that invites is called %s too: give this one another name by --name", c.Name)
	}
	set["name"] = c.Name // written down, so that a new host name does not change it
	if canJail(ctx, c) {
		set["jail"] = string(config.JailRequire) // so that the daemon never drops the jail silently
	}
	return config.Template(set, trees...), c, nil
}

func (in *initOptions) run(ctx context.Context, out io.Writer, file string) error {
	text, c, err := in.text(ctx, file)
	if err != nil {
		return err
	}
	had, _ := c.Keys() // an unreadable key file is caught below as an existing file
	writeKey := in.keys.Len() > 0 && !bytes.Equal(had.Text(), in.keys.Text())
	fresh := []string{file}
	if writeKey {
		fresh = append(fresh, c.KeyFile)
	}
	for _, name := range fresh { // before anything is made
		if _, err := os.Lstat(name); err == nil {
			return exitError{exitCannot, name + " exists; it is not overwritten"}
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for dir, mode := range map[string]fs.FileMode{c.StateDir: 0o700, filepath.Dir(c.KeyFile): 0o755, filepath.Dir(file): 0o755} {
		if err := os.MkdirAll(dir, mode); err != nil {
			return err
		}
	}
	key, err := trust.LoadNodeKey(c.NodeKey())
	if err != nil {
		return err
	}
	id, err := trust.NodeIDOf(key.Public().(ed25519.PublicKey))
	if err != nil {
		return err
	}
	if writeKey {
		if err := trust.WriteKeyFile(c.KeyFile, in.keys); err != nil {
			return err
		}
	}
	if err := writeNew(file, text); err != nil {
		return err
	}
	_, err = io.WriteString(out, in.next(file, c, id.String()))
	return err
}

// writeNew writes a file that did not exist, durably.
func writeNew(name, text string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

const mergeRules = `
Files that are already there are merged when the nodes meet:
  only here, only there  copied to the other side
  different              the newer one is shown, the other is kept as a conflict
  equal                  get the owner and mode of the node that was started first
A file that the cluster has lately deleted or replaced is kept as a conflict too.
Once the nodes have met, clsync status has the numbers.`

// classicAlias is the link by which the package keeps the service name clsync for a 0.4.5 service that was in use.
const classicAlias = "/etc/systemd/system/clsync.service"

// next says what was made and what to do now.
func (in *initOptions) next(file string, c *config.Config, id string) string {
	var b strings.Builder
	say := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	say("Wrote %s", file)
	say("This node is %s, key %s (in %s)", c.Name, id, c.NodeKey())
	if in.newCluster {
		say("Made the cluster key %s; whoever has it is a member", c.KeyFile)
	} else if in.from != "" {
		say("It joins the cluster %s through %s", c.Cluster, terminal(strings.Join(c.Gossip.Seeds, ", ")))
	}
	if len(c.Trees) > 0 && !in.newCluster {
		say(mergeRules)
	}
	say("\nNext:")
	for i, step := range in.steps(file, c, id) {
		say("  %d. %s", i+1, terminal(step))
	}
	return b.String()
}

func (in *initOptions) steps(file string, c *config.Config, id string) (steps []string) {
	todo := func(format string, args ...any) { steps = append(steps, fmt.Sprintf(format, args...)) }
	absent := func(path string) bool {
		_, err := os.Stat(path)
		return errors.Is(err, fs.ErrNotExist)
	}
	if absent(c.KeyFile) {
		todo("Copy the cluster key from another node to %s, as root, mode 600.", c.KeyFile)
	}
	if len(c.Trees) == 0 && !c.Observer {
		todo("Name the folders to replicate, as [[tree]] in %s.", file)
	}
	if len(c.Gossip.Seeds) == 0 && !in.newCluster {
		todo("If multicast does not reach the other nodes, name one as a seed in %s.", file)
	}
	if in.invitation.Admit == config.AdmitKnown {
		todo("On the other nodes add %q to known_nodes, then: systemctl reload clsync", id)
	}
	services, trees := "clsync", ""
	for _, t := range c.Trees {
		if absent(t.Path) {
			todo("mkdir -p %s", signature.ShellQuote(t.Path))
		}
		for _, program := range []string{t.Hooks, t.OnSplitBrain} {
			if filepath.IsAbs(program) && absent(program) {
				todo("Copy %s from %s: an invitation brings no programs.", program, in.invitation.From)
			}
		}
		if t.Lease {
			services = "clsync clsync-guard"
		}
		trees += " --tree " + signature.ShellQuote(t.Name+"="+t.Path)
	}
	if to, _ := os.Readlink(classicAlias); filepath.Base(to) == "clsync-classic.service" {
		todo("rm %s; systemctl daemon-reload  # your old service goes on as clsync-classic", classicAlias)
	}
	todo("clsync check-config %s", signature.ShellQuote(file))
	todo("systemctl enable --now %s", services)
	if in.newCluster {
		host, _ := os.Hostname()
		invite := "clsync invite"
		if abs, _ := filepath.Abs(file); abs != config.DefaultPath {
			invite = signature.ShellQuote(invite + " --config " + signature.ShellQuote(abs)) // two shells read it
		}
		todo("On each other server: ssh %s %s | clsync init --from -%s", signature.ShellQuote("root@"+or(host, c.Name)), invite, trees)
	}
	todo("clsync status")
	return steps
}
