package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/rsync"
	"github.com/clsync/clsync/transfer/session"
)

// jailed says for people whether rsync is jailed.
func (n *Node) jailed() string {
	if n.Rsync().Jail == rsync.Require {
		return "on"
	}
	return "off"
}

// Status collects the state of the node, its peers and its trees. control.Judge derives problems from it.
func (n *Node) Status(ctx context.Context) (control.Status, error) {
	s := control.Status{Node: control.Self{
		ID: n.id.String(), Name: n.name, Version: n.release, UptimeSeconds: int64(time.Since(n.started).Seconds()),
		Listen: n.hub.Addr().String(), Rsync: n.Rsync().String(), Jail: n.jailed(), Drained: n.Drained(), Cluster: n.Config().Cluster,
	}}
	if at := n.cluster.Addr(); at.IsValid() {
		s.Node.Gossip = at.String()
	}
	about := n.about()
	s.Node.About = aboutStatus(&about)
	releases := n.releases()
	s.Quorum = n.leases.Quorum()
	n.mu.Lock()
	for id, p := range n.peers {
		peer := control.Peer{ID: id.String(), Name: p.name, Addr: p.addr, Connected: p.connected, Since: p.since,
			Version: cmp.Or(p.release, releases[id]), About: aboutStatus(p.about), ObserverKey: p.observer}
		if known, ok := n.nodes.Get(id); ok && !known.Removed {
			peer.FirstSeen = &known.FirstSeen
		}
		if p.incompatible != nil {
			peer.Apart = p.incompatible.Error()
		}
		if at, err := n.hub.DataConnError(id); err != nil {
			peer.SendError, peer.SendAddr, peer.Stalls = err.Error(), at, errors.Is(err, session.ErrStalled)
		}
		if since := p.notPushing; !since.IsZero() {
			peer.NoContentSince = &since
		}
		if p.err != nil && !p.connected {
			peer.LastError = p.err.Error()
		}
		s.Peers = append(s.Peers, peer)
	}
	for _, known := range n.nodes.List() {
		if n.peers[known.ID] == nil && !known.Removed && known.ID != n.id {
			s.Peers = append(s.Peers, control.Peer{ID: known.ID.String(), Name: known.Name, Since: known.LastSeen, FirstSeen: &known.FirstSeen, Version: releases[known.ID]})
		}
	}
	s.Refused = n.refused.list(clock.Now())
	s.KeyFile, s.StateDir = n.cfg.KeyFile, n.cfg.StateDir
	var slots []*slot
	for _, sl := range n.trees {
		slots = append(slots, sl)
	}
	n.mu.Unlock()
	for _, seed := range n.cluster.Seeds() {
		s.Seeds = append(s.Seeds, control.Seed{Addr: seed.Addr, Cause: string(seed.Cause), Reason: seed.Text, Hosts: seed.Hosts})
	}
	n.unreached(&s)
	n.exposure(&s)
	s.Notices = append(s.Notices, n.Config().IdlePolicies()...)
	if p := n.keyProblem.Load(); p != nil && *p != "" {
		s.Problems = append(s.Problems, *p)
	}
	for _, sl := range slots {
		s.Trees = append(s.Trees, n.treeStatus(ctx, sl))
	}
	slices.SortFunc(s.Peers, func(a, b control.Peer) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(s.Trees, func(a, b control.Tree) int { return strings.Compare(a.Name, b.Name) })
	return s, nil
}

// unreached adds what is known of nodes that gossip and have no session.
func (n *Node) unreached(s *control.Status) {
	refused := func(id string) bool {
		return slices.ContainsFunc(s.Refused, func(r control.Refused) bool { return r.ID == id })
	}
	for _, m := range n.cluster.Members() {
		at := slices.IndexFunc(s.Peers, func(p control.Peer) bool { return p.ID == m.ID.String() })
		if at >= 0 && s.Peers[at].Connected {
			continue
		}
		addr, err := n.hub.Unreached(m.ID)
		if err == nil {
			continue // it is being dialled, or will dial us
		}
		if at < 0 {
			n.mu.Lock()
			since := n.heard[m.ID]
			n.mu.Unlock()
			if since.IsZero() || refused(m.ID.String()) {
				continue
			}
			s.Peers = append(s.Peers, control.Peer{ID: m.ID.String(), Name: m.Name, Since: since, Version: m.Version})
			at = len(s.Peers) - 1
		}
		p := &s.Peers[at]
		p.Heard, p.Addr, p.LastError, p.Stalls = true, addr, err.Error(), errors.Is(err, session.ErrStalled)
	}
}

func (n *Node) treeStatus(ctx context.Context, sl *slot) control.Tree {
	n.mu.Lock()
	t, err, cfg := sl.tree, sl.err, sl.cfg
	n.mu.Unlock()
	s := control.Tree{Name: cfg.Name, Path: cfg.Path, State: control.Starting}
	if t == nil || !t.Opened.Load() {
		if err != nil {
			s.State, s.Reason = control.Stopped, err.Error()
		}
		return s
	}
	return t.Status(ctx, s)
}

// Health returns nil as long as every tree's loop answers or works.
func (n *Node) Health(ctx context.Context) error {
	for _, t := range n.running() {
		if !t.Opened.Load() {
			continue // still opening its index
		}
		if err := t.Alive(ctx); err != nil {
			return fmt.Errorf("tree %s does not answer: %w", t.Name, err)
		}
	}
	return nil
}

// exposure warns in a status where peers have more access to this machine than they need.
func (n *Node) exposure(s *control.Status) {
	c := n.Config()
	s.Notices = append(s.Notices, c.Replaceable...)
	if n.Rsync().Jail == rsync.Require || len(c.Trees) == 0 {
		return
	}
	if c.Jail == config.JailAuto && os.Geteuid() == 0 {
		s.Problems = append(s.Problems, `rsync runs as root without its jail; the log says why, at the start. Give clsync CAP_SYS_ADMIN and namespaces, or accept it by jail = "off" in clsync.toml, then: systemctl restart clsync`)
	}
	if n.Rsync().HasHoles() {
		s.Notices = append(s.Notices, fmt.Sprintf("rsync %s runs without a jail and has known holes, unless your distribution has mended them. Install %s or later", n.Rsync(), rsync.SoundVersion))
	}
}
