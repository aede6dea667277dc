// Package signature defines the values that describe a path and order its versions.
//
// A Signature is the replicated state of a path, a Version names one with a Dot, a Record
// is what the index keeps of a path, and a VersionVector says which dots a node has merged.
// Package inspect reads signatures from a disk.
package signature
