// Package fail names the instants at which a crash test ends the daemon: between two steps,
// so that only the first is on the disk afterwards.
package fail

// Hook is called at each point. It is nil in the shipped program; test/rig sets it.
var Hook func(ID)

// Point is where a crash test may end the process.
func Point(id ID) {
	if Hook != nil {
		Hook(id)
	}
}

// An ID is the number of a point.
type ID uint8

// The points, in the order in which one change passes them. From SwapReady on, only some changes do.
const (
	IndexBegin      ID = iota + 1 // a fresh index is complete, under another name
	IndexBegun                    // it has been renamed into place
	IndexCommit                   // what a step has put is about to be committed
	IndexCommitted                // it is committed
	JournalWritten                // a batch is in the journal, nothing is applied
	HeadsDue                      // what was learned is durable, nobody was told
	ChangesetSend                 // a changeset is about to go out
	ChangesetMerged               // a peer's changeset is durable, and not acknowledged
	ChangesetAcked                // the ack is on its way
	Staging                       // the folder of a batch is made
	Wanted                        // the contents were asked for
	Received                      // they are staged, not verified
	Verified                      // they are verified
	Pushing                       // contents are about to be sent
	Pushed                        // they are sent, not sealed
	Sealed                        // the answer to the want is sent
	RunOpened                     // an apply's folder and manifest are written, if it needs them
	RunReady                      // all new objects are prepared
	RunSynced                     // they are durable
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
	Settle   // a displaced object is about to be disposed of
	KeepMade // an entry of the conflict store has its description
	KeepHeld // it has its object too; nothing is synced
	KeepDone
	FolderTimes   // all paths are switched, folders do not have their times
	RunEnded      // the apply's folder is gone, nothing is synced
	RunDone       // the apply is durable
	Applied       // the tree's goroutine does not know yet
	Release       // a batch is about to be removed from staging
	Sweep         // at a start: staging is about to be swept
	SweepEntry    // an object that a crash left is about to be classified
	SwapReady     // a unit's other variant is prepared and durable
	SwapPlace     // in a swap of the tree's root: one more name is in place
	SwapDone      // the variant has replaced the folder
	PatchWritten  // a patch file is complete, and not sent
	PatchReceived // rsync has brought it
	PatchStaged   // a file has been made from its basis and a patch, and is not verified
	RenameOpened  // the rename of a folder is durable and, if it is ours, told; none of its versions is written
	FolderRenamed // a peer's folder has its new name, its parents do not have their times
	Last          // not a point: how many there are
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
	PatchWritten: "patch-written", PatchReceived: "patch-received", PatchStaged: "patch-staged",
	RenameOpened: "rename-opened", FolderRenamed: "folder-renamed",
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
