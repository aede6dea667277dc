// Package fail names the instants at which a crash test ends the daemon: between
// two steps of which only the first is to be found on the disk afterwards.
//
// Point does nothing, and is compiled to nothing, in the daemon that is shipped. Under
// the build tag failpoint it looks at CLSYNC_FAIL, which is NAME:COUNT:ACTION: at the
// COUNTth time that NAME is reached the process ends as if by kill -9. ACTION is
// kill, or how the file system that CLSYNC_FAIL_DISK is mounted from goes down
// at that very instant: default (after it was synced), logflush (its log is written,
// data is not) or nologflush (nothing is).
package fail

// An ID is the number of a point.
type ID uint8

// The points, in the order in which one change comes by them.
const (
	IndexBegin      ID = iota + 1 // a fresh index is complete, under another name
	IndexBegun                    // it has its name
	IndexCommit                   // what a step has put is about to be committed
	IndexCommitted                // it is
	JournalWritten                // what a batch will do is in the ledger, nothing is done
	HeadsDue                      // what was learned is durable, nobody was told
	ChangesetSend                 // a cut is about to go out
	ChangesetMerged               // a peer's cut is durable, the peer does not know
	ChangesetAcked                // the ack is on its way
	Staging                       // the folder of a batch is made
	Wanted                        // the contents were asked for
	Received                      // they are staged, not verified
	Verified                      // and verified
	Pushing                       // contents are about to be sent
	Pushed                        // they are, and not sealed
	Sealed                        // the answer to the want has gone
	RunOpened                     // an apply's folder and manifest are written
	RunReady                      // all is made ready
	RunSynced                     // and durable
	Create                        // per path: before and after each switch
	Created
	Exchange
	Exchanged
	Remove
	Removed
	RemoveFolder
	RemovedFolder
	Amend
	Amended
	Link
	Move
	Moved
	Settle   // what was displaced is about to be let go of
	KeepMade // an entry of the conflict store has its description
	KeepHeld // and its object, none of it synced
	KeepDone
	FolderTimes // all paths are switched, folders do not have their times
	RunEnded    // the apply's folder is gone, nothing is synced
	RunDone     // and durable
	Applied     // the tree's goroutine does not know yet
	Release     // a batch is about to be removed from staging
	Sweep       // at a start: staging is about to be swept
	SweepEntry  // a crash's leavings are about to be told apart
	SwapReady   // a unit's other variant is made ready, and durable
	SwapPlace   // where that is the tree's root: one more name of it has taken its place
	SwapDone    // it has taken the folder's place
	Last        // not a point: how many there are
)

var names = [Last]string{
	IndexBegin: "index-begin", IndexBegun: "index-begun", IndexCommit: "index-commit", IndexCommitted: "index-committed",
	JournalWritten: "ledger-written", HeadsDue: "heads-due", ChangesetSend: "cut-send", ChangesetMerged: "cut-taken", ChangesetAcked: "cut-acked",
	Staging: "staging", Wanted: "wanted", Received: "received", Verified: "verified",
	Pushing: "pushing", Pushed: "pushed", Sealed: "sealed",
	RunOpened: "run-opened", RunReady: "run-ready", RunSynced: "run-synced",
	Create: "create", Created: "created", Exchange: "exchange", Exchanged: "exchanged", Remove: "remove", Removed: "removed",
	RemoveFolder: "remove-folder", RemovedFolder: "removed-folder", Amend: "amend", Amended: "amended",
	Link: "link", Move: "move", Moved: "moved", Settle: "settle",
	SwapReady: "swap-ready", SwapPlace: "swap-place", SwapDone: "swap-done",
	KeepMade: "keep-made", KeepHeld: "keep-held", KeepDone: "keep-done",
	FolderTimes: "folder-times", RunEnded: "run-ended", RunDone: "run-done", Applied: "applied",
	Release: "release", Sweep: "sweep", SweepEntry: "sweep-entry",
}

func (id ID) String() string {
	if id == 0 || id >= Last {
		return "invalid"
	}
	return names[id]
}
