package main

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/transfer/trust"
)

func keygenCommand(a *app) *cobra.Command {
	var out string
	var observer bool
	c := &cobra.Command{
		Use:   "keygen",
		Short: "Make a cluster key",
		Long: "Make a cluster key file, which must be the same on all nodes of a cluster and\n" +
			"readable by root only. What is printed can also be added to a key file (>>): the\n" +
			"new key is then its last one, accepted and not yet used, which is how a key is changed.",
		Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			newKeys := freshKeys
			if observer {
				newKeys = a.observerKeys
			}
			keys, err := newKeys()
			if err != nil {
				return err
			}
			if out != "" {
				return trust.WriteKeyFile(out, keys)
			}
			if err := keepPrivate(c.OutOrStdout()); err != nil {
				return fmt.Errorf("others could read the key there (%w); use: clsync keygen -o FILE", err)
			}
			_, err = c.OutOrStdout().Write(keys.Text())
			return err
		},
	}
	c.Flags().StringVarP(&out, "output", "o", "", "write to this file, which must not exist, with mode 600")
	c.Flags().BoolVar(&observer, "observer", false, "make the key for an observer of this node's cluster: it opens leases, and no tree")
	return c
}

func freshKeys() (trust.Keys, error) {
	key, err := trust.GenerateClusterKey()
	if err != nil {
		return trust.Keys{}, err
	}
	return trust.NewKeys(key)
}

func (a *app) observerKeys() (trust.Keys, error) {
	cfg, err := config.Load(a.file())
	if err != nil {
		return trust.Keys{}, exitError{exitConfig, err.Error()}
	}
	keys, err := cfg.Keys()
	return keys.ForObserver(cfg.Cluster), err
}

// keepPrivate sets mode 600 on out if it is a regular file. A shell redirection usually creates it
// readable by all.
func keepPrivate(out io.Writer) error {
	f, ok := out.(*os.File)
	if !ok {
		return nil
	}
	st, err := f.Stat()
	if err != nil || !st.Mode().IsRegular() || st.Mode()&0o077 == 0 {
		return err
	}
	return f.Chmod(0o600)
}
