// Package signature says what a path is and how its versions stand to each other.
//
// The types here are values: a Signature is the replicated facts of a path, a
// Version names it with a Dot, a Record is what the index keeps, Knowledge says
// which dots a node has taken in. Package inspect reads signatures from a disk.
package signature
