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
		Now   bool // the monitor tells of it; else they may have changed at any time
	}
	// Scanned: what stands in one folder, all of it. Folder is "" for the root.
	Scanned struct {
		Folder  signature.Path
		Entries []Entry
	}
	// ScanDone ends the scan that an Effects.Scan asked for.
	ScanDone struct {
		Path  signature.Path
		Early bool // it did not get through; another will be asked for
	}
	// Looked answers Effects.Looks.
	Inspected struct{ Results []InspectResult }
	// PeerUp: a session with a peer began. Its cuts in flight are forgotten.
	PeerUp struct {
		ID             signature.NodeID
		Known, Applied signature.VersionVector
		Digest         signature.Sum // of what it lists
		ReceiveOnly    bool          // it authors nothing, so it decides nothing
		NoPoints       bool          // it is of a release that knows no points
	}
	// PeerDown: the session ended, or one began in which the peer has not told of the tree
	// yet, or it does not have it.
	PeerDown struct {
		ID   signature.NodeID
		Left bool // it has no such tree: it is no member, and teaches nothing
	}
	// HeadIn: what a peer knows and has landed now.
	HeadIn struct {
		ID             signature.NodeID
		Known, Applied signature.VersionVector
		Digest         signature.Sum
	}
	// ChangesetIn: a whole cut arrived.
	ChangesetIn struct {
		From      signature.NodeID
		Changeset signature.Changeset
	}
	// Acked: the peer has taken in our cut, or it could not be sent.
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
	// Stored answers an Effects.Store.
	Stored struct {
		Task StoreTask
		OK   bool
	}
	// Rules: what is ignored, how long changes rest, or the brake's rule has changed.
	Rules struct {
		Delay time.Duration
		Brake BrakeRule
	}
	// Release: a person lets go the deletions that the brake holds back.
	Release struct{}
	// Undo: a person wants back on all nodes what is to be deleted and held back.
	Undo struct{}
	// Gates: into these units nothing may be applied now, and why; into all others it may.
	BlockUnits struct{ Reasons map[string]string }
	// Quiesce: from now on nothing changes beneath Folder but by our hand, so that
	// nothing there need rest before it is looked at. Off ends that.
	Quiesce struct {
		Folder signature.Path // "" is the root
		On     bool
	}
	// Repair: the disk shows another content at Look.Path than the one of this hash, which
	// the record says, and nobody changed it. A person wants the recorded one back.
	Repair struct {
		Found signature.Inspection
		Hash  signature.Hash
	}
	// Tick: time passed.
	Tick struct{}
)

func (Hinted) event()      {}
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

// InspectResult is a look and the task that asked for it.
type InspectResult struct {
	Task  InspectTask
	Found signature.Inspection
	// Later: not looked at yet, since a big file must rest first, or one that moves.
	Later time.Duration
	// Truncated, with Later: its writer has truncated it and not closed it yet.
	Truncated bool
	Changed   Span // what was found

	bare bool // a folder beneath which nothing was listed before this look
}

// An Outcome is what became of an apply.
type Outcome uint8

const (
	Done        Outcome = iota
	Moved               // the disk did not show what was expected: a local change nobody had seen
	Busy                // somebody writes or maps the file
	NoParent            // its folder is not there
	NotEmpty            // the folder holds something
	NoSource            // the content is not where it was
	UnitBlocked         // its unit runs here
	Blocked             // anything else: Err says what
	InUse               // a program here works with it by its name
)

var outcomeNames = [...]string{"done", "moved", "busy", "no parent folder", "folder not empty", "content gone", "runs here", "blocked", "in use"}

func (o Outcome) String() string { return outcomeNames[o] }

// A ApplyResult is what became of one ApplyTask. Look was taken afterwards.
type ApplyResult struct {
	Task          ApplyTask
	Outcome       Outcome
	Found         signature.Inspection
	Kept          bool // what was displaced stands in the conflict store
	XattrsDropped bool // the disk does not keep some of the attributes
	Err           error
}

// FetchOutcome is what became of a wanted content.
type FetchOutcome uint8

const (
	Got     FetchOutcome = iota // staged and verified
	NotHere                     // the peer does not have it, or it moved
	Failed                      // the peer or the network failed: try again
)

// A FetchedItem answers a FetchItem.
type FetchedItem struct {
	FetchItem
	Outcome FetchOutcome
	Err     error // of Failed: why this disk does not take it; nil if the transfer broke off
}
