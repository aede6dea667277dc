// Package guard stops a unit before its lease runs out if the daemon cannot, because the daemon was
// stopped, was killed, or is stuck.
//
// The daemon writes the end of each lease to a file. The guard, a separate process, reads that file
// and runs the tree's hooks "running" and "stop". It contacts no node and renews nothing. It ignores
// leases taken without a majority: no other node can have got the unit from a majority that includes
// this node.
package guard
