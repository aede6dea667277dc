// Package exchange fetches contents from peers into staging, and serves ours:
//
//  1. The receiver sends a want (fetch.go, want.go).
//  2. The sender pushes the contents, inline or by rsync (route.go), and then sends Done (serve.go).
//  3. The receiver stages them (receive.go) and verifies their hashes (want.go).
//
// A small content usually comes before it is wanted (offer.go). Others may be made from a file that is
// here already (patch.go, patchfile.go, similar.go), or from what a failed transfer has left (resume.go).
package exchange

import (
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/node/check"
	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/scan"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
	"github.com/clsync/clsync/transfer/session"
)

// A Node is what an Exchange needs of the daemon.
type Node interface {
	shell.Node
	Rsync() Rsync
	NotePushing(id signature.NodeID, yes bool)
	Reject(s *session.Stream, why string)
	Distrust(id signature.NodeID, why error)
	Expel(id signature.NodeID, why error)
}

// An Exchange fetches and serves the contents of one tree.
type Exchange struct {
	node Node
	tree *shell.Tree
	root *root.Disk

	// These have contents that the live tree no longer has.
	kept    *keep.Store
	scanner *scan.Scanner
	points  *point.Points
	checker *check.Checker

	made, offered  recent      // contents of our own changes, and from the peers
	large, fetched recentFiles // from leastSimilar on, and from formerFrom on
	partials       partials
	outrun         outrunFiles
	brokeOff       atomic.Int64 // when a patch file last broke off, in Unix nanoseconds
	notStarted     startFailures

	Batches                            Batches
	ContentsSent, BytesSent, RsyncRuns atomic.Int64
}

// New returns the Exchange of a tree.
func New(n Node, t *shell.Tree, dk *root.Disk, kept *keep.Store, sc *scan.Scanner, points *point.Points, ck *check.Checker) *Exchange {
	return &Exchange{node: n, tree: t, root: dk, kept: kept, scanner: sc, points: points, checker: ck}
}

// Rsync is the rsync that a node runs, and how.
type Rsync struct {
	rsync.Version
	Jail rsync.JailMode // Require or Off
}

// slowestRate is the lowest average rate of a transfer, in bytes a second. Without it a peer could
// keep a stream open for ever by sending a byte now and then.
const slowestRate = 4 << 10

// transferTime is how long a stream may take to carry the contents of a want.
func transferTime(w message.Want) time.Duration {
	seconds := 5 * shell.PeerTimeout.Seconds()
	for _, it := range w.Items {
		seconds += float64(it.Size) / slowestRate
	}
	return time.Duration(min(seconds, 1e9)) * time.Second
}

// upToRoot leads from a batch's staging folder to the tree's root.
const upToRoot = "../../.."

func compareDest(lane rsync.Lane) string {
	if lane == rsync.LargeCompare {
		return upToRoot
	}
	return ""
}
