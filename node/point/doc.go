// Package point holds what a node needs to make consistent points of a running unit, apart from
// its peers and hooks: a View of the unit as it stood frozen, the Pace at which it may be frozen,
// and the file in which points outlive a restart. How points land is decided in node/replica.
package point
