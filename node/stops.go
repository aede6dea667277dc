package node

import "context"

// tellStops lets peers know when a tree stops and when it goes on, until ctx ends: their
// status says so too.
func (n *Node) tellStops(ctx context.Context, t *tree) {
	_, changed, _ := t.root.state()
	n.introduceAll()
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			_, changed, _ = t.root.state()
			n.introduceAll()
		}
	}
}
