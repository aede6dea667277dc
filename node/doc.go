// Package node is the daemon. It starts, stops and reloads trees, routes what sessions and gossip
// bring, and answers the control socket.
//
// The work is done below it. node/tree runs one tree's loop around the pure core, node/replica, and
// wires the features, which reach that loop through node/shell.
package node
