package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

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
