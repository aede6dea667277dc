package disk

import (
	"errors"

	"github.com/clsync/clsync/signature"
)

var (
	// ErrContent is returned where an apply needs a content and got none, or one
	// that is not what the target says.
	ErrContent = errors.New("not the content of the target")
	// ErrSource is returned where the live path that the content was to come from
	// is not as expected; the content has to come from a peer.
	ErrSource = errors.New("source has changed")
	// ErrUnexpected is returned if the object on disk is not the expected one.
	ErrUnexpected = errors.New("the disk shows something else")
)

// An Apply is what one path is to become.
type Apply struct {
	Path   signature.Path
	Target signature.Signature
	Expect signature.Signature // what should be on disk now; Absent or zero: nothing
	Stat   signature.Stat      // of Expect
	// Content is the source of a file, or a name to link to. If it is zero and Target has
	// the content of Expect, only the metadata is set, on the same inode. Folders,
	// symlinks, devices and empty files need no Content.
	Content Content
	// Keep, if not empty, is the case under which what is displaced goes into the
	// conflict store, with Note.
	Keep string
	Note Note
}

// Content says where a content is. At most one of Staged, MoveFrom, CopyFrom and
// LinkTo is set.
type Content struct {
	Batch, Staged string         // a batch in staging, and the path for which it has a verified content
	MoveFrom      signature.Path // a live file whose own delete is in the same apply
	CopyFrom      signature.Path // a live file with the same content; cloned or copied and verified, or moved if the apply replaces it
	LinkTo        signature.Path // a live name that is to be linked with
	// Sig and its stat say what should be on disk at MoveFrom or LinkTo. For LinkTo that is
	// the target, except for metadata that the disk does not keep. For Staged, Stat is what
	// Staging.Write returned, unless an apply has been tried since.
	Sig  signature.Signature
	Stat signature.Stat
}

func (c Content) none() bool {
	return c.Staged == "" && c.MoveFrom == "" && c.CopyFrom == "" && c.LinkTo == ""
}

// Outcome is how an apply of one path ended.
type Outcome uint8

const (
	Blocked    Outcome = iota // anything else, Err says what: immutable, full, read-only, no attributes
	Done                      // the target was applied; the inspection has the result
	Changed                   // an unrecorded local change was found; it is still there, or in Kept
	Busy                      // somebody has it open for writing; nothing was done
	NoParent                  // the folder above is not there
	NotEmpty                  // the folder to be removed or replaced has entries
	InUse                     // a local program uses it by name; nothing was done
	NoExchange                // a folder and something else cannot change places here; nothing was done
)

var outcomeNames = [...]string{"blocked", "done", "moved", "busy", "no parent", "not empty", "in use", "no exchange"}

func (o Outcome) String() string {
	if int(o) < len(outcomeNames) {
		return outcomeNames[o]
	}
	return "invalid"
}

// Applied is the result of an Apply.
type Applied struct {
	Path          signature.Path
	Outcome       Outcome
	Found         signature.Inspection // of the path after the run, whatever the outcome; of unknown type if a user is changing it
	Touched       bool                 // the run has changed the path, even if it failed afterwards
	Kept          string               // the entry made in the conflict store
	Resting       bool                 // what was displaced rests in the grace pool: somebody may still write to it
	Err           error                // why the outcome is not Done
	XattrsDropped error                // attributes that the file system dropped; the inspection has the others
	spared        string               // see Displaced
}

// SyncMode says how an apply is made durable.
type SyncMode uint8

const (
	SyncAuto  SyncMode = iota // by the number of paths
	SyncEach                  // each file and folder; not delayed by what others have written
	SyncWhole                 // the file system as a whole, before the first switch and after the last
)

// wholeFrom is the number of paths from which one syncfs costs less than an
// fsync each.
const wholeFrom = 65
