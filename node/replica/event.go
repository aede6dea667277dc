package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// An Event is what happened outside.
type Event interface{ event() }

type (
	// Hinted: these paths may have changed. Deep: also all beneath.
	Hinted struct {
		Paths []signature.Path
		Deep  bool
		Now   bool // from the monitor; otherwise they may have changed at any time
		// Unlinked are those of Paths that are known to have been deleted, and not renamed.
		Unlinked []signature.Path
		// Moved are those that are known to be the old or new name of a rename.
		Moved []signature.Path
		// Renamed has those of the renames of which both names are known.
		Renamed []Renamed
	}
	// Outgrown: these files had grown again by the time a peer fetched them.
	Outgrown struct{ Paths []signature.Path }
	// Scanned has all entries of one folder, in byte order. Folder is "" for the root.
	Scanned struct {
		Folder  signature.Path
		Entries []Entry
	}
	// ScanDone answers Effects.Scans or ExpressScans.
	ScanDone struct {
		Express bool
		Path    signature.Path // the first of them
		Errors  []ScanError
	}
	// Inspected answers Effects.Inspect.
	Inspected struct{ Results []InspectResult }
	// PeerUp: a session with a peer began. Changesets in flight are forgotten.
	PeerUp struct {
		ID             signature.NodeID
		Known, Applied signature.VersionVector
		Digest         signature.Sum // of its versions
		ReceiveOnly    bool          // it authors nothing, so it decides nothing
		FirstRelease   bool          // it knows neither points nor requests for a relay
		Incarnation    uint64        // its present one; 0 if it does not tell
	}
	// PeerDown: the session ended, or one began in which the peer has not told of the tree
	// yet, or it does not have it.
	PeerDown struct {
		ID     signature.NodeID
		NoTree bool // it does not have the tree, so it is no member
		Absent bool // this node was paused for so long that the peer may have lost it
	}
	// HeadIn: what a peer knows and has applied now.
	HeadIn struct {
		ID             signature.NodeID
		Known, Applied signature.VersionVector
		Digest         signature.Sum
	}
	// ChangesetIn: a complete changeset arrived.
	ChangesetIn struct {
		From      signature.NodeID
		Changeset signature.Changeset
	}
	// Acked: the peer has merged our changeset or rename, or it could not be sent or was refused.
	Acked struct {
		ID signature.NodeID
		OK bool
	}
	// Fetched answers an Effects.Fetch.
	Fetched struct {
		Batch uint64
		Items []FetchedItem
	}
	// Applied answers Effects.Apply.
	Applied struct{ Results []ApplyResult }
	// Stored answers some tasks of Effects.Store.
	Stored struct {
		Results []StoreResult
	}
	// Rules: the ignore rules, the delay or the brake's rule have changed.
	Rules struct {
		Ignored func(p signature.Path, folder bool) bool // nil: as before
		Delay   time.Duration
		Brake   BrakeRule
	}
	// Release: an operator lets the braked deletions through.
	Release struct{}
	// PinBrake: an Undo will follow. The brake must not let go because of what is restored before that.
	PinBrake struct{}
	// Undo: an operator wants the braked paths restored on all nodes.
	Undo struct{}
	// BlockUnits: nothing may be applied into these units, and why. It replaces the last one.
	BlockUnits struct{ Reasons map[string]string }
	// Quiesce: while On, only our applies change anything beneath Folder, so paths there are
	// inspected without delay.
	Quiesce struct {
		Folder signature.Path // "" is the root
		On     bool
	}
	// Repair: the file at Found.Path does not have its recorded Hash, although nobody changed it.
	// An operator wants the recorded content back.
	Repair struct {
		Found signature.Inspection
		Hash  signature.Hash
	}
	// Tick: time passed.
	Tick struct{}
)

func (Hinted) event()      {}
func (Outgrown) event()    {}
func (Scanned) event()     {}
func (ScanDone) event()    {}
func (Inspected) event()   {}
func (PeerUp) event()      {}
func (PeerDown) event()    {}
func (HeadIn) event()      {}
func (ChangesetIn) event() {}
func (Acked) event()       {}
func (Fetched) event()     {}
func (Applied) event()     {}
func (Stored) event()      {}
func (Rules) event()       {}
func (Release) event()     {}
func (PinBrake) event()    {}
func (Undo) event()        {}
func (BlockUnits) event()  {}
func (Quiesce) event()     {}
func (Repair) event()      {}
func (Tick) event()        {}

// An Entry is one name in a folder, as a scan found it.
type Entry struct {
	Path signature.Path
	Stat signature.Stat
}

// An InspectResult answers an InspectTask.
type InspectResult struct {
	Task  InspectTask
	Found signature.Inspection
	// Later: the file was not inspected, because it is large and fresh or is being written. Try
	// again after this time.
	Later time.Duration
	// Delayed, with Later: it is what is left of a delay since the file's last change. Any other wait grows with each try.
	Delayed bool
	// Truncated, with Later: its writer has truncated it and not closed it yet, or see precedesItsCopy.
	Truncated bool
	Changed   Span // when
	// FromView: it was read from a point's copy. That is made also where the stat has not changed, for writes through a mapping.
	FromView bool
	// RottedFrom: this file with this content and mtime was reported as rotten before, and should have that hash.
	RottedFrom signature.Hash

	bare      bool // a folder with no versions beneath it before this batch
	postponed bool // an earlier inspection has found a change that may not be recorded yet
	ignored   bool // see hideIgnored
}

// An Outcome is what became of an apply.
type Outcome uint8

const (
	Done        Outcome = iota
	Changed             // the disk was not as expected: a local change not inspected yet
	Busy                // somebody writes or maps the file
	NoParent            // its folder is not there
	NotEmpty            // the folder has children
	NoSource            // the content is not where it was
	UnitBlocked         // its unit runs here
	Blocked             // anything else: Err says what
	InUse               // a local program uses it by name
	NoExchange          // this disk cannot put a folder in the place of something else in one step, nor the reverse
)

var outcomeNames = [...]string{"done", "moved", "busy", "no parent folder", "folder not empty", "content gone", "runs here", "blocked", "in use", "no exchange"}

func (o Outcome) String() string { return outcomeNames[o] }

// An ApplyResult answers an ApplyTask. Found is an inspection made after the apply. If a user was changing
// the path meanwhile, its type is Unknown and it has no error.
type ApplyResult struct {
	Task          ApplyTask
	Outcome       Outcome
	Found         signature.Inspection
	Touched       bool // the path was changed, even if the task failed afterwards
	Kept          bool // the displaced content is in the conflict store
	KeptLater     bool // it could not be put there; the sweep of the grace pool will do that
	XattrsDropped bool // the disk does not keep some of the attributes
	Err           error
}

// FetchOutcome is what became of a wanted content.
type FetchOutcome uint8

const (
	Got     FetchOutcome = iota // staged and verified
	NotHere                     // the peer does not have it, or it changed
	Failed                      // the peer or the network failed: try again
)

// A FetchedItem answers a FetchItem.
type FetchedItem struct {
	FetchItem
	Outcome FetchOutcome
	Err     error          // of Failed: why this disk does not take it; nil if the transfer broke off
	Stat    signature.Stat // of Got: of the staged file, if that shortens its apply
}

// A StoreResult says whether the conflict store has the content of a task.
type StoreResult struct {
	Task StoreTask
	OK   bool
}
