package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/trust"
)

// Nodes returns all nodes ever admitted and not removed, this one first.
func (n *Node) Nodes(context.Context) ([]control.Node, error) {
	all := []control.Node{{ID: n.id.String(), Name: n.name, Addr: n.hub.Addr().String(), Self: true, Connected: true, LastSeen: clock.Now(), Version: n.release, ClusterKeys: n.identity.Keys()}}
	releases := n.releases()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, k := range n.nodes.List() {
		if k.Removed || k.ID == n.id {
			continue
		}
		node := control.Node{ID: k.ID.String(), Name: k.Name, LastSeen: k.LastSeen, Version: releases[k.ID]}
		if p := n.peers[k.ID]; p != nil {
			if p.about != nil {
				node.ClusterKeys = p.about.Keys
			}
			node.Addr, node.Connected, node.Version = p.addr, p.connected, cmp.Or(p.release, node.Version)
			if p.connected {
				node.LastSeen = all[0].LastSeen // now
			}
		}
		all = append(all, node)
	}
	return all, nil
}

// RemoveNode takes a node out of the cluster, as far as this node is concerned.
func (n *Node) RemoveNode(ctx context.Context, name string) error {
	if name == n.name {
		return fmt.Errorf("%w: %s is this node; remove it on the others", control.ErrRefused, name)
	}
	name, removed := n.named(name)
	if removed {
		return nil // removing it twice is no error
	}
	id, err := n.nodes.Remove(clock.Now(), name)
	if errors.Is(err, trust.ErrUnknownNode) {
		return fmt.Errorf("%w: %w", control.ErrNotFound, err)
	}
	if err != nil {
		return err
	}
	n.cluster.Forget(id)
	n.hub.Forget(id, "")
	n.hub.Drop(id, trust.ErrRemoved)
	n.mu.Lock()
	delete(n.peers, id)
	delete(n.heard, id)
	n.refused.freeName(name)
	trees := n.runningLocked()
	n.mu.Unlock()
	for _, t := range trees {
		t.Post(ctx, replica.NodeRemoved{ID: id})
	}
	n.log.Warn("node removed", "peer", name, "id", id.String())
	return nil
}

// named resolves a node's name, or a prefix of its key, to the name. It also reports whether that node
// was removed already.
func (n *Node) named(name string) (string, bool) {
	all := n.nodes.List()
	if slices.ContainsFunc(all, func(k trust.Node) bool { return k.Name == name && !k.Removed }) || len(name) < control.ShortKey {
		return name, false
	}
	for _, k := range all {
		if strings.HasPrefix(k.ID.String(), name) {
			return k.Name, k.Removed
		}
	}
	return name, false
}
