// Package sim plays random histories of a small cluster: the cores of node/replica,
// each with a shell, a disk, users and a network that are made up, in one goroutine
// and in virtual time. Every choice is drawn from the history's seed, so that a
// history that fails is played again, and made smaller, at will.
//
// oracle.go has the checks for each history, and history.go what may happen in it.
package sim
