package main

import (
	"github.com/clsync/clsync/node/hook"
	"github.com/clsync/clsync/transfer/rsync/rsh"
)

// helpers are the sub-commands that only clsync's own processes run. They do not appear in --help.
var helpers = map[string]func(args []string) int{
	"rsh":  rsh.Main,      // rsync -e: connects rsync to the session
	"cage": hook.CageMain, // makes a cage, then becomes the operator's program
}
