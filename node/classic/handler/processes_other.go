//go:build !linux

package handler

// canShare is false, so handlers always have their own process group and cannot prompt on the terminal.
const canShare = false

func processes() map[int]process { return nil }

// Parent returns 0: parents are unknown on this system.
func Parent(int) int { return 0 }
