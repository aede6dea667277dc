package compare

import "hash/maphash"

// A Sum tells contents apart within one process. Tests read gigabytes, and nobody there forges a
// collision, so it is no cryptographic hash. Zero stands for no content.
type Sum uint64

var sumSeed = maphash.MakeSeed()

// SumOf is the Sum that Scan finds for a file with that content.
func SumOf(content []byte) Sum { return Sum(maphash.Bytes(sumSeed, content)) }
