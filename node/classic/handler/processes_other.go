//go:build !linux

package handler

// canShare: without it handlers have a group of their own in the foreground, too, and
// cannot ask at the terminal.
const canShare = false

func processes() map[int]process { return nil }

// Parent returns which process has started another one; 0: that is not known here.
func Parent(int) int { return 0 }
