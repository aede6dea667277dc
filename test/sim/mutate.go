package sim

// Rules of the shell around a core, as the daemon's node and transfer/disk keep them.
// A mutation leaves one of them out.
var without struct {
	wholeCuts, hashes, seal, ledger, compare, sources, noReplace, displaced, folderTimes, incarnation, goneOn, listing, restaging, harden, copies, others bool
}
