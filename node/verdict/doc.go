// Package verdict says whose variant of a unit stays after a split brain. Conflicts of single paths
// are decided in package replica.
//
// It is pure: facts in, an answer out, and no clock, disk, socket or goroutine. The answer depends on
// neither the order of the sides nor the node that asks, so that two nodes with the same facts never
// disagree. It never guesses: in doubt the outcome is Hold, which is also the zero Answer.
//
// An operator's program may decide instead. It gets the facts as one JSON document (Facts), their
// essentials as CLSYNC_* variables (Env) and the changes as lines of text (Table); Parse reads what it
// printed.
package verdict
