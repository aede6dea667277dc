//go:build rigged

package main

import "github.com/clsync/clsync/test/rig"

// The tag changes this package alone, so tests need not compile the others again.
func init() { rig.Install() }
