package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// Effects is what a step asks for. The owner carries it out from top to bottom. If Save is set, the index,
// Journal, Cleared, Core.Seq and Core.Known must be durable before anything below Save begins, except
// a Fetch that asks no peer.
type Effects struct {
	Journal []signature.JournalEntry
	Cleared []signature.Path // journal entries to remove; never a path of Journal
	Save    bool

	Notices       []Notice
	Rotten        []signature.Inspection // files whose content has changed although nobody wrote them
	Accepted      []Accepted
	Changesets    []ChangesetOut
	Renames       []RenameOut
	Sums          []SumsOut
	Differ        []DifferOut
	Acks          []signature.NodeID // peers whose changesets or renames were merged
	Refusals      []signature.NodeID // peers whose renames were not
	Heads         bool               // tell all peers what is known and applied
	AskRelay      []signature.NodeID // peers that are to send their next changeset now
	Inspect       []InspectTask
	Scans         []signature.Path // one scan, beneath each of these; the root comes alone
	ExpressScans  []signature.Path // another, which runs beside it; see MaxExpressScans
	Store         []StoreTask
	Apply         []ApplyTask // one batch, in this order, and after any earlier one
	Decide        []DecideTask
	Swap          []SwapTask // built beside the applies, and exchanged between two of them
	Sync          []string   // units whose staged contents are to be made durable
	Salvage       []SalvageTask
	Fetch         []FetchTask
	FindAuthority []string // units; answered by Authorities
	FindPoint     []string // units; answered by PointFound
	Discard       []Staged // superseded, in batches that are still needed
	Release       []uint64 // staging batches that nobody needs any more
	Wake          time.Time
}

// An InspectTask asks to inspect a path. OnDisk and Stat are what the last inspection found.
type InspectTask struct {
	Path   signature.Path
	OnDisk signature.Signature
	Stat   signature.Stat
	// Final: if the path is absent, it was deleted. Do not wait for a rename.
	Final bool
	// Changing is how long inspections have failed because the file kept changing. From MaxChanging
	// on, a clone may be inspected instead.
	Changing time.Duration
	// Quiet: nobody writes the path now, so there is no need to wait.
	Quiet bool
	// Awaited: the path's unit is about to be frozen. A file that is not read now must be copied or read in the freeze.
	Awaited bool
	// Truncated is how long the file has been waiting since it was found truncated; see Rewritten.
	Truncated time.Duration
	// Former is set for a file that the index has under its name from before a folder was renamed.
	Former *Former
	// stayedAway: the path was renamed, and has had no event for vanishedMin.
	stayedAway bool
	// gen orders the inspection against applies; see echoFilter.overtaken.
	gen uint64
}

// A Former is what the last inspection of a file found under another name. Its stat is settled, so a
// file that still has it need not be read.
type Former struct {
	OnDisk signature.Signature
	Stat   signature.Stat
}

// A Source says where the content of an apply comes from.
type Source uint8

const (
	NoContent Source = iota // only metadata changes, or there is no content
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
	Target  signature.Signature // what the disk shall have; bare
	Expect  signature.Signature // what it must have now
	Stat    signature.Stat
	Source  Source
	Name    signature.Path // of FromMove, FromCopy, FromLink
	// From and FromSig describe Name. From is zero if an earlier task of the batch makes it.
	// With FromStaging, From is the stat of the staged file, or zero if an apply of it has failed before.
	From    signature.Stat
	FromSig signature.Signature
	Staged  Staged
	// Keep: the displaced content goes into the conflict store under this version.
	Keep    *signature.Version
	KeepFor KeepReason
}

// A KeepReason says why a displaced content is kept.
type KeepReason uint8

const (
	ForConflict KeepReason = iota // it lost one, or has no version
	ForEmptied                    // an empty file replaces it
	ForPeersRot                   // what replaces it may have rotted on its author's disk
	ForOwnRot                     // it has rotted here, and is repaired
)

// Staged names a verified file in staging.
type Staged struct {
	Batch uint64
	Path  signature.Path // beneath the batch's folder
}

// A Lane is how contents travel.
type Lane uint8

const (
	Small Lane = iota // many files, whole or as deltas
	Large             // a few files, or one; see goesAlone
)

// A FetchTask asks one peer for contents, or stages them from this disk.
type FetchTask struct {
	Batch uint64
	From  signature.NodeID // zero: the items are only copied from Local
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
	// StagedBasis is a better basis than that, or nil.
	StagedBasis *StagedBasis
	// Likely is what the file will probably get, but for its attributes; zero: unknown.
	Likely signature.Metadata
	// Staged: the content will wait for a point. Other items may then have the same content.
	Staged bool
	Local  signature.Path // has the content, which is copied from there
}

// A StoreTask asks to put a losing version into the conflict store: a staged or live file, or a
// symlink, which its version describes fully. For a file that is neither staged nor live, it only
// asks whether the store has the content.
type StoreTask struct {
	Path    signature.Path
	Version signature.Version
	Staged  Staged
	Live    bool // it is copied from Path
}

// Asks reports whether the task is a question.
func (t StoreTask) Asks() bool {
	return t.Version.Sig.Type == signature.File && t.Staged == Staged{} && !t.Live
}

// A ChangesetOut is a changeset for one peer. The owner answers with Acked.
type ChangesetOut struct {
	To        signature.NodeID
	Changeset signature.Changeset
}

// A NoticeKind is what a Notice is about.
type NoticeKind uint8

const (
	NoticeConflict     NoticeKind = iota // a path has siblings
	NoticeVerdict                        // this node chose one
	NoticeAlarm                          // a promise is broken: a clone, a rollback or a bug
	NoticeBlocked                        // a path cannot be applied
	NoticeBrake                          // the brake was pulled or released
	NoticeUnit                           // a unit is blocked, or no longer
	NoticeTooManyUnits                   // maxUnits is reached
	NoticeMetadata                       // the owner, mode or attributes of Lost were dropped
	NoticePoint                          // the copy of a unit is no longer consistent
	NoticeCutShort                       // the disk has lost the end of a file
)

// A Notice is something people should hear of.
type Notice struct {
	Kind NoticeKind
	Path signature.Path
	Peer signature.NodeID
	Text string
	Lost signature.Version
	// Own: the alarm is about a dot of this actor, which must not be used any further.
	Own bool
}
