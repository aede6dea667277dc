// Package hook runs the operator's programs, which know what clsync cannot: how a container is frozen,
// whether it runs here, whose variant stays.
//
// A program is run without a shell, from the root folder, with a clean environment: PATH, LANG=C, the
// main facts as CLSYNC_* variables, and all facts as one JSON document on standard input. After its
// timeout, it and its children are killed. Its output is bounded. Its answer is its exit status and
// its standard output.
//
// A program is refused if anybody but root and the daemon's user can write to it, or to a folder that leads to it.
package hook
