package signature

// A JournalEntry says what an apply is about to do to a path. It is durable before the apply
// begins, and is cleared once the record has the result. A path has at most one entry, the latest.
type JournalEntry struct {
	Path         Path
	Target       Signature // what is to be on disk
	Version      Version   // the version being applied; may be zero
	Form         Form
	KeepsNothing bool // nothing that the apply displaces is to be kept
}

// Mismatch says that the index does not fit the disk, because one of them was rolled back.
// Is stays set until the disk has been scanned.
type Mismatch struct {
	Is bool
	// Old is nonzero if it was the disk that was rolled back: paths last changed up to this time,
	// in nanoseconds since 1970, belong to the old state. If Old is set and Is is not, the index is
	// trusted again, but paths of the old state may remain that have no record.
	Old int64
}
