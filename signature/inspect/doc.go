// Package inspect reads signatures from a disk. It stays beneath a tree's root, follows no
// symlink, opens regular files only, and discards what it read of a file that changed meanwhile.
package inspect
