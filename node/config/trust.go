package config

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/trust"
)

// What Config.Admit and Tree.Special may be.
const (
	AdmitAny   = "any"
	AdmitKnown = "known"

	SpecialKeep   = "keep"
	SpecialRefuse = "refuse"
)

// Keys reads the key file.
func (c *Config) Keys() (trust.Keys, error) {
	keys, err := trust.ReadClusterKeys(c.KeyFile)
	if err == nil && keys.Observer() && !c.Observer {
		err = fmt.Errorf("%w: %s has an observer key, which opens no tree: copy the cluster key there, or set observer = true", trust.ErrKeyFile, c.KeyFile)
	}
	return keys, err
}

func checkNodeIDs(ids []string) error {
	for i, s := range ids {
		id, err := signature.ParseNodeID(strings.ToLower(strings.TrimSpace(s)))
		if err != nil {
			return fmt.Errorf("%q is no node's key: want the 32 digits by which clsync status names a node that was refused", s)
		}
		ids[i] = id.String()
	}
	return nil
}

// findReplaceable finds what peers could replace. tops has the paths of the trees without symlinks.
func (c *Config) findReplaceable(disks *Disks, tops []string) (found []string) {
	check := func(what, path string, folder bool) {
		there := disks.resolve(path)
		for i, t := range c.Trees {
			if top := tops[i]; filepath.IsAbs(path) && within(there, top) && !ignored(t.Rules, top, there, folder) {
				found = append(found, fmt.Sprintf("%s (%q) lies in tree %s, so every member can run programs on this machine: move it, or ignore it", what, path, t.Name))
			}
		}
	}
	check("The configuration", c.File, false)
	for _, t := range c.Trees {
		check("The folder of hooks", t.Hooks, true)
		check("The program of on_split_brain", t.SplitPolicy.Program, false)
	}
	return found
}
