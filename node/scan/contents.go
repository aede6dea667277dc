package scan

import (
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/message"
)

// WithContents is an event that also has some of the new contents that it found. The loop can offer
// those to the peers without waiting for the disk.
type WithContents struct {
	replica.Inspected
	Contents map[signature.Hash][]byte
}

// readContents reads as many new contents as fit into an offer. For a large batch the peers have to
// ask in any case.
func (sc *Scanner) readContents(r *inspect.Root, results []replica.InspectResult) map[signature.Hash][]byte {
	c := sc.tree.Config()
	if len(results) > min(message.MaxOfferContents, c.InlineFiles) {
		return nil
	}
	contents, room := map[signature.Hash][]byte{}, min(message.MaxOfferBytes, int64(c.InlineMax))
	for _, s := range results {
		sig := s.Found.Sig
		if !changed(s) || sig.Size == 0 || sig.Size > room || sig.Hash == s.Task.OnDisk.Hash {
			continue
		}
		b := make([]byte, sig.Size)
		if now, err := inspect.ReadAt(r.Handle(), string(s.Task.Path), b); err == nil && now.Same(s.Found.Stat) {
			contents[sig.Hash], room = b, room-sig.Size
		}
	}
	return contents
}
