// Package index is what a node remembers of a tree: one record per path, found by path,
// dot, content or inode, plus the journal and the tree-wide Meta.
//
// Memory keeps it in maps, for tests and the simulator. Store keeps it in a file. Both
// answer alike. What was put since the last Commit is visible to every read.
// Commit makes it durable in one transaction; Discard forgets it.
//
// The methods that read and put return no error. A Store remembers its first error (Err),
// answers with zero values from then on and commits nothing more. Its owner checks Err
// after each step, before it acts on an answer.
//
// An index belongs to one goroutine; only Compact runs beside it. A callback may read and put; the
// iteration that called it may or may not see what it puts.
//
// Every value in the file carries a CRC-32C of its key and itself, and the file a sum over all of
// them. Open verifies everything first, so a flipped bit, a lost page or an older page is reported
// as damage and never gives a different answer. A damaged file is set aside and a fresh one begun.
// The caller decides from Found what that means for the node's dots.
package index
