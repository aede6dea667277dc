package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// An Index is what is remembered of the paths of a tree. Only Core writes to it.
// Its methods have no errors: a store that fails says so to its owner, who stops.
type Index interface {
	Get(p signature.Path) (signature.Record, bool)
	// Put replaces a record; an empty one is removed.
	Put(r signature.Record)
	// Ascend yields the records beneath dir, all of them for "", in byte order of the path.
	Ascend(dir signature.Path, yield func(signature.Record) bool)
	// Children yields the records directly beneath dir.
	Children(dir signature.Path, yield func(signature.Record) bool)
	// Since yields every record that lists a version not covered by k.
	Since(k signature.VersionVector, yield func(signature.Record) bool)
	// ByHash yields the paths whose disk shows a file with that content.
	ByHash(h signature.Hash, yield func(signature.Path) bool)
	// ByDot yields the path that lists the version with that dot, if any does.
	ByDot(d signature.Dot, yield func(signature.Path) bool)
	// ByInode yields the paths whose disk shows that inode; folders are left out.
	ByInode(dev, ino uint64, yield func(signature.Path) bool)
	// ByLeaf yields the paths of a leaf of the tree's digest that list anything.
	ByLeaf(l signature.Leaf, yield func(signature.Path) bool)
	// Tombstones yields the paths behind after that list tombstones alone, in byte order.
	Tombstones(after signature.Path, yield func(signature.Path) bool)
}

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

// A InspectTask asks for a look, given what was seen last.
type InspectTask struct {
	Path   signature.Path
	OnDisk signature.Signature
	Stat   signature.Stat
	// Final: do not wait for other looks to explain an absence.
	Final bool
	// Changing is for how long looks here have failed because the path moved; from
	// Restless on a moment of it may be shown instead.
	Changing time.Duration
	// Quiet: nobody changes it now; it need not rest.
	Quiet bool
	// Truncated is for how long looks here have found a file that its writer has truncated
	// and not closed since; see Rewritten.
	Truncated time.Duration
	// gen orders the look against applies: one that an apply overtook is void.
	gen uint64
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

// A Source says where the content of an apply comes from.
type Source uint8

const (
	NoContent Source = iota // facts alone, or nothing that has a content
	FromStaging
	FromMove // rename Name, whose own delete is in the same batch
	FromCopy // clone or copy Name
	FromLink // a further link of Name
)

// An ApplyTask is one path to be changed on the disk.
type ApplyTask struct {
	Path    signature.Path
	Version signature.Version
	Form    signature.Form
	Target  signature.Signature // bare: what the disk shall show
	Expect  signature.Signature // what it should show now
	Stat    signature.Stat
	Source  Source
	Name    signature.Path // of FromMove, FromCopy, FromLink
	// From and FromSig: what Name shows now. From is zero where an earlier task of
	// the batch makes it.
	From    signature.Stat
	FromSig signature.Signature
	Staged  Staged
	// Keep: what is displaced is the content of a listed version, this one, and
	// goes into the conflict store.
	Keep *signature.Version
	// Emptied: Keep has lost no conflict. An empty file takes its place.
	Emptied bool
}

// Staged names a verified file in staging.
type Staged struct {
	Batch uint64
	Path  signature.Path // beneath the batch's folder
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

// A Lane is how contents travel.
type Lane uint8

const (
	Small Lane = iota // many files, whole
	Large             // one file, as a delta where there is a basis
)

// A FetchTask asks one peer for contents.
type FetchTask struct {
	Batch uint64
	From  signature.NodeID
	Lane  Lane
	Items []FetchItem
}

// A FetchItem is one wanted content.
type FetchItem struct {
	Path  signature.Path
	Dot   signature.Dot
	Hash  signature.Hash
	Size  int64
	Basis bool // the live file may serve as the basis of a delta
	// Staged: it is to wait for a point. Other items may have the same content then, and Local
	// may show it on this disk: it is copied from there.
	Staged bool
	Local  signature.Path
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

// A StoreTask asks for a loser's content to be put into the conflict store: what
// was fetched for it, or a symlink, which its version describes. Of a file that is
// neither staged nor live it asks whether the store has its content already.
type StoreTask struct {
	Path    signature.Path
	Version signature.Version
	Staged  Staged
	Live    bool // it is copied from Path
}

// Asks tells whether the task is a question.
func (t StoreTask) Asks() bool {
	return t.Version.Sig.Type == signature.File && t.Staged == Staged{} && !t.Live
}

// A ChangesetOut is a cut for one peer. The owner answers with Acked.
type ChangesetOut struct {
	To        signature.NodeID
	Changeset signature.Changeset
}

// A NoticeKind is what a Notice is about.
type NoticeKind uint8

const (
	NoticeConflict     NoticeKind = iota // several versions of a path are listed
	NoticeVerdict                        // this node chose one
	NoticeAlarm                          // a promise is broken: a clone, a rollback or a bug
	NoticeBlocked                        // a path cannot land
	NoticeBrake                          // deletions of others are held back, or no longer
	NoticeUnit                           // a unit is held, or no longer
	NoticeTooManyUnits                   // more units are marked than are remembered
	NoticeMetadata                       // owner, mode or attributes of Lost are no more
	NoticePoint                          // the copy of a unit shows no one moment any more
)

// A Notice is something people should hear of.
type Notice struct {
	Kind NoticeKind
	Path signature.Path
	Peer signature.NodeID
	Text string
	Lost signature.Version
	// Own, of an alarm: a dot of this very actor is in doubt; it must not go on.
	Own bool
}

// Effects is what a step asks for. The owner carries it out from top to bottom;
// if Save is set, the index, Ledger, Cleared, Core.Seq and Core.Knowledge are
// durable before anything below it begins.
type Effects struct {
	Journal []signature.JournalEntry
	Cleared []signature.Path // entries of the ledger that are done with; none of Ledger's
	Save    bool

	Notices       []Notice
	Accepted      []Accepted
	Changesets    []ChangesetOut
	Sums          []SumsOut
	Differ        []DifferOut
	Acks          []signature.NodeID // cuts taken in, to be told so
	Heads         bool               // tell all peers what is known and landed
	Inspect       []InspectTask
	Scans         []signature.Path
	Store         []StoreTask
	Apply         []ApplyTask // one batch, in this order
	Decide        []DecideTask
	Swap          []SwapTask
	Sync          []string // units whose staged contents are to be made durable
	Salvage       []SalvageTask
	Fetch         []FetchTask
	FindAuthority []string // units of which Authorities is to be told
	Discard       []Staged // superseded while their batches wait for a point
	Release       []uint64 // staging batches that nobody needs any more
	Wake          time.Time
}
