package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/signature"
)

func inviteCommand(a *app) *cobra.Command {
	var observer bool
	c := &cobra.Command{
		Use:   "invite",
		Short: "Print what another machine needs to join this cluster",
		Long: "Print an invitation for clsync init --from: the cluster's key and name, seeds, voters\n" +
			"and the rules of the trees. It is as secret as the key. The first seed is the\n" +
			"address by which ssh came in.",
		Example: "  ssh root@server1 clsync invite | clsync init --from - --tree www=/srv/www",
		Args:    usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := config.Load(a.file())
			if errors.Is(err, fs.ErrNotExist) {
				err = fmt.Errorf("%w; only a node can invite. To make this machine the first: clsync init --new-cluster", err)
			}
			if err != nil {
				return exitError{exitConfig, err.Error()}
			}
			keys, err := cfg.Keys()
			if err != nil {
				return err
			}
			if observer {
				keys = keys.ForObserver(cfg.Cluster)
			}
			host, err := os.Hostname()
			if err != nil {
				return err
			}
			if err := keepPrivate(c.OutOrStdout()); err != nil {
				return fmt.Errorf("others could read the key there (%w); write to a file of your own", err)
			}
			return json.NewEncoder(c.OutOrStdout()).Encode(cfg.Invite(keys, ownSeed(cfg, os.Getenv("SSH_CONNECTION"), host)))
		},
	}
	c.Flags().BoolVar(&observer, "observer", false, "invite an observer: its key opens leases, and no tree")
	return c
}

// ownSeed is where the invited machine reaches this node's gossip.
func ownSeed(c *config.Config, sshConnection, hostname string) string {
	_, port, _ := net.SplitHostPort(c.Gossip.Listen) // checked when it was loaded
	if config.BoundTo(c.Gossip.Listen) != "" {
		return c.Gossip.Listen // gossip listens on this address only
	}
	if ssh := strings.Fields(sshConnection); len(ssh) == 4 { // client, port, server, port
		// A zone names an interface of this machine, which the other does not have.
		if addr, err := netip.ParseAddr(ssh[2]); err == nil && addr.Zone() == "" {
			return net.JoinHostPort(addr.Unmap().String(), port)
		}
	}
	if host, _, err := net.SplitHostPort(c.Advertise); err == nil {
		return net.JoinHostPort(host, port)
	}
	return net.JoinHostPort(hostname, port)
}

// readInvitation reads what --from names.
func (in *initOptions) readInvitation(r io.Reader) (err error) {
	if in.newCluster {
		return usage("--from joins a cluster and --new-cluster begins one: give one of them")
	}
	if in.from != "-" {
		f, err := os.Open(in.from)
		if err != nil {
			return err
		}
		defer f.Close()
		r = f
	}
	if in.invitation, in.keys, err = config.ReadInvitation(r); err != nil {
		return exitError{exitConfig, fmt.Sprintf("--from %s: %v. It wants what this prints on a node of the cluster: clsync invite", in.from, err)}
	}
	if len(in.trees) == 0 && len(in.invitation.Trees) > 0 {
		return usage("say which trees to replicate here, and in which folders. %s", in.offer())
	}
	if in.cluster != "" {
		return usage("the cluster's name comes with the invitation: leave out --cluster")
	}
	return nil
}

// offer names the trees of the invitation.
func (in *initOptions) offer() string {
	text := ""
	for _, name := range slices.Sorted(maps.Keys(in.invitation.Trees)) {
		text += " --tree " + signature.ShellQuote(fmt.Sprint(name, "=", in.invitation.Trees[name]["tree.path"]))
	}
	return in.invitation.From + " offers:" + or(text, " none")
}
