package signature

// A JournalEntry says what an apply is about to make true of a path. It is durable
// before the apply begins, and cleared when what the disk shows is in the record.
// There is one per path; a later one takes its place.
type JournalEntry struct {
	Path         Path
	Target       Signature // what the disk is to show
	Version      Version   // the version it stands for; may be none
	Form         Form
	KeepsNothing bool // nothing that the apply displaces is to be kept
}

// Mismatch says that an index and its disk are, until the disk was looked through.
type Mismatch struct {
	Is bool
	// Old, if the disk is the earlier one: what was changed up to then, in nanoseconds since
	// 1970, is of the state that was put back. Else 0. Where it alone is set, the index counts
	// again, and something of that state may stand there yet of which it does not tell.
	Old int64
}
