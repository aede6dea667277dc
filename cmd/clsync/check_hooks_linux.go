package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/node/notify"
	"github.com/clsync/clsync/node/workload"
)

// hookWarnings returns why programs of a tree would not run. The daemon finds that out only when it needs them, as in a split.
func hookWarnings(t config.Tree) (ws []string) {
	warn := func(format string, args ...any) { ws = append(ws, fmt.Sprintf(format, args...)) }
	if program := t.SplitPolicy.Program; program != "" {
		if err := hook.Check(program); err != nil {
			warn("a split would wait for a person, since on_split_brain cannot run: %v", err)
		}
	}
	if t.Hooks == "" {
		return ws
	}
	entries, err := os.ReadDir(t.Hooks)
	if err != nil {
		warn("no hook runs: %v; put the folder there, or mend hooks", err)
	}
	known := slices.Concat(workload.Names, notify.Names)
	for _, e := range entries {
		stem, _, _ := strings.Cut(e.Name(), ".")
		switch meant := strings.ReplaceAll(stem, "_", "-"); {
		case slices.Contains(known, e.Name()):
			if err := hook.Check(filepath.Join(t.Hooks, e.Name())); err != nil {
				warn("hook %s cannot run: %v", e.Name(), err)
			}
		case slices.Contains(known, meant) && !hook.Has(t.Hooks, meant):
			warn("%q in %q is no hook; to have it run, name it %s", e.Name(), t.Hooks, meant)
		}
	}
	if t.Units.None() && hook.Has(t.Hooks, workload.Running) {
		warn(`hook running is never asked, since the tree has no units, and changes land in what runs: set unit = "*", or "." for the tree as one`)
	}
	return ws
}
