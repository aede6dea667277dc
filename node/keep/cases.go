package keep

import (
	"encoding/hex"
	"strings"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/disk"
)

// CaseName names the conflict store's folder for a version: by its dot or, if it has none, by its hash.
func CaseName(v signature.Version) string {
	if v.Dot.IsZero() {
		return "local-" + hex.EncodeToString(v.Sig.Hash.Sum[:8])
	}
	return v.Dot.Actor.Node.String()[:12] + "-" + hex.EncodeToString([]byte{
		byte(v.Dot.Seq >> 40), byte(v.Dot.Seq >> 32), byte(v.Dot.Seq >> 24), byte(v.Dot.Seq >> 16), byte(v.Dot.Seq >> 8), byte(v.Dot.Seq)})
}

const variantCase = "unit-"

// SplitCaseName names the conflict store's folder for the variant that lost a split.
func SplitCaseName(id signature.Case) string { return variantCase + hex.EncodeToString(id[:6]) }

// IncompleteCase is the conflict store's folder for files that arrived after a unit's last complete point.
const IncompleteCase = "incomplete"

func isSnapshot(k disk.Conflict) bool { return strings.HasPrefix(k.Case, control.SnapshotCase) }

// IsWholeUnit reports whether an entry has a unit's contents, and not only a folder's metadata.
func IsWholeUnit(k disk.Conflict) bool {
	return k.Sig.Type == signature.Folder && (isSnapshot(k) || strings.HasPrefix(k.Case, variantCase) || k.Case == disk.Replaced || k.Case == IncompleteCase)
}

// Note explains to people why a version is kept.
func (st *Store) Note(kept signature.Version) disk.Note {
	n := disk.Note{Stamp: kept.Stamp, Why: "changed at the same time elsewhere; the newest is shown", Node: st.tree.Node.Name(), Ran: st.EntryTime()}
	if kept.Dot.IsZero() {
		switch {
		case kept.Case == signature.Overriding:
			n.Why = "stood here, and the others had gone on without it: it was missing (clsync missing), or an old copy that this node brought when it joined"
		case st.tree.Config().ReceiveOnly:
			n.Why = "changed here on a receive-only node"
		default:
			n.Why = "changed here while another node held the unit"
		}
		return n
	}
	n.Version, n.Node = kept.Dot.String(), st.tree.Node.PeerName(kept.Dot.Actor.Node)
	return n
}
