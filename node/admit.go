package node

import (
	"errors"
	"fmt"
	"slices"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/notify"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

var errNotListed = errors.New(`it was never met, and admit = "known"`)

// admits says why a node with a valid key is refused, if it is.
func (n *Node) admits(p session.Peer, met bool) error {
	c := n.Config()
	switch {
	case p.Observer && !slices.Contains(c.Voters, p.Name):
		return fmt.Errorf("it has an observer key and is no voter on %s; to let it in, add %s to voters", n.name, p.Name)
	case !met && c.Admit == config.AdmitKnown && !slices.Contains(c.KnownNodes, p.ID.String()):
		return fmt.Errorf("%w. To let it in, add %q to known_nodes in clsync.toml on %s, and there: systemctl reload clsync", errNotListed, p.ID.String(), n.name)
	}
	return nil
}

// met logs a node that was admitted for the first time, and notifies the hooks.
func (n *Node) met(p session.Peer) {
	n.log.Info("new node", "peer", p.Name, "node", p.ID.String())
	for _, t := range n.running() {
		t.Notifier.Notify(notify.Event{Hook: notify.OnNewNode, Peer: p.Name, What: "let in for the first time, with the key " + p.ID.String()})
	}
}

// observerSends reports whether a node with an observer key may send frames of a type. It needs Close
// to say that it has no such tree.
func observerSends(typ byte) bool {
	return slices.Contains([]byte{message.TypeLeaseAsk, message.TypeLeaseAnswer, message.TypeAbout, message.TypeClose}, typ)
}

// admitSelf pins our own name to our own key, so that a second node under it is
// refused like any other. A node may be renamed; it may not take another's name.
func (n *Node) admitSelf() error {
	err := n.nodes.Admit(clock.Now(), n.name, n.id)
	if errors.Is(err, trust.ErrOtherName) {
		err = n.nodes.Rename(clock.Now(), n.name, n.id)
	}
	if errors.Is(err, trust.ErrOtherKey) {
		return fmt.Errorf("%w: %s is another node of this cluster; give this one a name of its own, or clsync nodes remove %s if that node is gone", err, n.name, n.name)
	}
	return err
}
