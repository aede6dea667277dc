package sim

// Rules of the shell around a core, as the daemon's node and transfer/disk keep them.
// A mutation leaves one of them out.
var without struct {
	wholeChangesets, hashes, seal, journal, compare, sources, noReplace, displaced, folderTimes, incarnation, goneOn, recording, restaging, harden, copies, others bool
}
