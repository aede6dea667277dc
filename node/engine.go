package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/restore"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

var _ control.Engine = (*Node)(nil)

// answerIn is how long a tree may take to answer before it counts as stuck.
const answerIn = 2 * time.Second

// maxHolders bounds the files for which the program is sought that has them open.
const maxHolders = 3

// maxStuck bounds the paths that status lists by name.
const maxStuck = 100

// jailed says for people whether rsync is jailed.
func (n *Node) jailed() string {
	if n.rsync().Jail == rsync.Require {
		return "on"
	}
	return "off"
}

// Status says what is going on.
func (n *Node) Status(ctx context.Context) (control.Status, error) {
	s := control.Status{Node: control.Self{
		ID: n.id.String(), Name: n.name, Version: n.release, UptimeSeconds: int64(time.Since(n.started).Seconds()),
		Listen: n.hub.Addr().String(), Rsync: n.rsync().String(), Jail: n.jailed(), Drained: n.drained(), Cluster: n.config().Cluster,
	}}
	about := n.about()
	s.Node.About = shown(&about)
	releases := n.releases()
	s.Quorum = n.leases.quorum()
	n.mu.Lock()
	for id, p := range n.peers {
		peer := control.Peer{ID: id.String(), Name: p.name, Addr: p.addr, Connected: p.connected, Since: p.since,
			Version: cmp.Or(p.release, releases[id]), About: shown(p.about), ObserverKey: p.observer}
		if known, ok := n.nodes.Get(id); ok && !known.Removed {
			peer.FirstSeen = &known.FirstSeen
		}
		if p.apart != nil {
			peer.Apart = p.apart.Error()
		}
		if at, err := n.hub.Shut(id); err != nil {
			peer.Shut, peer.ShutAddr = err.Error(), at
		}
		if since := p.silent; !since.IsZero() {
			peer.Silent = &since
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
			continue // it is being dialled, or comes by itself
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
		p.Heard, p.Addr, p.LastError = true, addr, err.Error()
	}
}

func (n *Node) treeStatus(ctx context.Context, sl *slot) control.Tree {
	n.mu.Lock()
	t, err, cfg := sl.tree, sl.err, sl.cfg
	n.mu.Unlock()
	s := control.Tree{Name: cfg.Name, Path: cfg.Path, State: control.Starting}
	if t == nil || !t.opened.Load() {
		if err != nil {
			s.State, s.Reason = control.Stopped, err.Error()
		}
		return s
	}
	return t.fullStatus(ctx, s)
}

// fullStatus completes s, which has the tree's name and path. It returns soon even if the loop hangs.
func (t *tree) fullStatus(ctx context.Context, s control.Tree) control.Tree {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	var core control.Tree
	if err := t.call(ctx, func() { core = t.status() }); err != nil {
		s.State, s.Reason = control.Stopped, "does not answer: its disk may hang"
		if last := t.counters.Load(); last != nil { // who reads them over time must not see them fall
			s.Counters = *last
		}
		return s
	}
	t.counters.Store(&core.Counters)
	for i := range core.Open { // not by the tree's goroutine: it takes a while
		p := &core.Open[i]
		if i < maxHolders {
			p.Reason = cmp.Or(holder(filepath.Join(s.Path, p.Path)), "some program") + " has it open here"
		}
	}
	core.Name, core.Path = s.Name, s.Path
	return core
}

// status is run by the tree's goroutine.
func (t *tree) status() control.Tree {
	st, c := t.core.State(), t.core.Counters()
	s := control.Tree{
		State: control.Running, Files: int64(t.store.Len()), Pending: int64(st.Pending), PendingBytes: st.PendingBytes,
		Conflicts: t.kept.count(), KeptLost: t.kept.deleted(clock.Now()), Queue: int64(st.Dirty + st.Inspecting + st.Vanished + st.Fetching + st.Applying),
		Undecided: int64(st.Conflicts), Local: int64(st.Local), Resting: t.resting.Load(),
		Counters: control.Counters{
			VersionsMade: int64(c.VersionsMade), FolderVersionsMade: int64(c.FolderVersionsMade),
			RecordsApplied: int64(c.RecordsApplied), RecordsSent: int64(c.RecordsSent), RecordsReceived: int64(c.RecordsReceived),
			ContentsSent: t.contentsSent.Load(), ContentsReceived: int64(c.ContentsReceived),
			BytesSent: t.bytesSent.Load(), BytesReceived: int64(c.BytesReceived), RsyncRuns: t.rsyncRuns.Load(),
			Echoes: int64(c.Echoes), EchoesSuppressed: int64(c.EchoesSuppressed), Looks: int64(c.Inspections), Applies: int64(c.Applies),
			ConflictsMade: int64(c.Conflicts), Overflows: t.overflows.Load(), Scans: t.scanCount.Load(),
			Comparisons: int64(c.Comparisons), TombstonesDropped: int64(c.TombstonesDropped),
		},
	}
	if !t.ready.Load() {
		s.State = control.Scanning
	}
	s.Backend, s.BackendReason = t.backend()
	if _, _, reason := t.root.state(); reason != nil {
		s.State, s.Reason = control.Stopped, reason.Error()
	}
	if why := t.problem.Load(); why != nil {
		s.State, s.Reason = control.Stopped, *why
	}
	if b := t.core.Braked(); b.Paths > 0 {
		s.Braked, s.BrakedSince = int64(b.Paths), &b.Since
	}
	for _, u := range t.core.Units() {
		if why := t.heldUnit(u.Name); why != "" && len(s.Held) < maxStuck {
			s.Held = append(s.Held, control.PathNote{Path: u.Name, Reason: why})
		}
	}
	s.Frozen, s.Unleased = t.frozen(), t.unleased()
	now := clock.Now()
	s.Behind = t.allBehind(now)
	if m := control.FirstMerge(t.core.FirstMerge()); now.Sub(m.Met) < 24*time.Hour {
		m.Met = m.Met.UTC()
		s.FirstMerge = &m
	}
	if n, since := t.core.Busy(); n > 0 {
		s.Busy, s.BusySeconds = int64(n), now.Sub(since).Seconds()
	}
	for _, p := range t.core.Stuck(maxStuck) {
		if p.Busy {
			note := control.PathNote{Path: string(p.Path), Reason: p.Why, Since: p.Since}
			if p.Unreadable {
				s.Writing = append(s.Writing, note)
			} else {
				s.Open = append(s.Open, note)
			}
			continue
		}
		note := control.PathNote{Path: string(p.Path), Reason: stuckText(p), Since: p.Since}
		if p.Unreadable {
			s.Unreadable = append(s.Unreadable, note)
			continue
		}
		if who, is := t.flagged.by(p.Path); is {
			note.Reason += ". Let it land: chattr -i -a " + signature.ShellWord(filepath.Join(t.cfg.Load().Path, string(who)))
		}
		s.Blocked = append(s.Blocked, note)
	}
	if !t.alone() { // else that is what is to be mended first
		for _, m := range t.core.Missing(now, maxStuck) {
			s.Missing = append(s.Missing, t.missingNote(m))
		}
	}
	why := "changed here; this tree is receive-only, so it is kept and not sent"
	if !t.cfg.Load().ReceiveOnly {
		why = "changed here while another node held its unit, so it is kept and not sent"
	}
	for _, p := range t.core.Local(maxStuck) {
		s.LocalPaths = append(s.LocalPaths, control.PathNote{Path: string(p), Reason: why})
	}
	for _, p := range t.core.XattrsDropped(maxStuck) {
		s.Lacking = append(s.Lacking, control.PathNote{Path: string(p), Reason: "the file system here does not keep all of its attributes"})
	}
	for _, id := range t.core.Joining() {
		if id == replica.Anyone {
			s.Joining = append(s.Joining, "any other node")
			continue
		}
		s.Joining = append(s.Joining, t.node.knownName(id))
	}
	for _, d := range t.core.Disputes(maxStuck) {
		s.Disputed = append(s.Disputed, control.PathNote{Path: string(d.Path), Reason: "by " + t.node.peerName(d.Peer) + ": " + d.Text, Since: d.Since})
	}
	s.Flagged = t.flagged.list(maxStuck)
	s.Rotten = t.rotten(maxStuck)
	s.Scrub = t.scrubStatus()
	if found := t.store.Found(); found.State == index.Damaged {
		if _, err := os.Lstat(found.Aside); err == nil { // until a person has seen to it
			s.IndexDamage, s.IndexAside = found.Reason.Error(), found.Aside
		}
	}
	for _, l := range t.core.Lags() {
		s.Peers = append(s.Peers, t.lag(now, l))
	}
	return s
}

func (t *tree) lag(now time.Time, l replica.Lag) control.Lag {
	out := control.Lag{ID: l.ID.String(), Name: t.node.knownName(l.ID), Records: int64(l.Records), Bytes: l.Bytes, Connected: l.Connected}
	if s := t.sessions[l.ID]; s != nil {
		if out.Braked = int64(s.braked); out.Braked > 0 { // what has landed since does not count
			out.Records, out.Bytes = min(out.Records, out.Braked+int64(l.Untold)), l.BytesOf
		}
	}
	if !l.Since.IsZero() {
		out.Seconds = now.Sub(l.Since).Seconds()
	}
	return out
}

// Health returns nil as long as every tree's goroutine answers.
func (n *Node) Health(ctx context.Context) error {
	for _, t := range n.running() {
		if !t.opened.Load() {
			continue // still opening its index
		}
		if err := t.call(ctx, func() {}); err != nil {
			return fmt.Errorf("tree %s does not answer: %w", t.name, err)
		}
	}
	return nil
}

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
	name, gone := n.named(name)
	if gone {
		return nil // twice is as good as once
	}
	id, err := n.nodes.Remove(clock.Now(), name)
	if errors.Is(err, trust.ErrUnknownNode) {
		return fmt.Errorf("%w: %w", control.ErrNotFound, err)
	}
	if err != nil {
		return err
	}
	n.hub.Forget(id, "")
	n.hub.Drop(id, trust.ErrRemoved)
	n.mu.Lock()
	delete(n.peers, id)
	delete(n.heard, id)
	n.refused.rename(name)
	trees := n.runningLocked()
	n.mu.Unlock()
	for _, t := range trees {
		t.post(ctx, replica.NodeRemoved{ID: id})
	}
	n.log.Warn("node removed", "peer", name, "id", id.String())
	return nil
}

// named returns the name of the node that is meant by it or by the beginning of its key, and
// whether it was removed already.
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

// Conflicts returns what the conflict stores keep, newest first.
func (n *Node) Conflicts(ctx context.Context, tree string) ([]control.Conflict, error) {
	var all []control.Conflict
	found := false
	for _, t := range n.running() {
		if tree != "" && t.name != tree {
			continue
		}
		found = true
		kept, err := t.listConflicts(ctx)
		if err != nil {
			return nil, fmt.Errorf("tree %s: %w", t.name, err)
		}
		all = append(all, kept...)
	}
	if !found && tree != "" {
		return nil, errNoTree(tree)
	}
	slices.SortFunc(all, func(a, b control.Conflict) int { return b.When.Compare(a.When) })
	return all, nil
}

// RestoreConflict puts a kept state back, as a user's edit.
func (n *Node) RestoreConflict(ctx context.Context, tree, id, to string) error {
	t := n.tree(tree)
	if t == nil {
		return errNoTree(tree)
	}
	return t.restoreConflict(ctx, id, to)
}

// restoreConflict restores an entry of the conflict store to its own path, or to another.
func (t *tree) restoreConflict(ctx context.Context, id, to string) error {
	kept, err := t.conflicts(ctx)
	if err != nil {
		return err
	}
	for _, k := range kept {
		if k.ID != id {
			continue
		}
		if to == "" {
			to = string(k.Path)
		}
		if u := unit.Name(k.Path); to == string(k.Path) && holdsUnit(k) && t.cfg.Load().Units.Names(u) && (u == unit.Whole || t.stands(ctx, u)) {
			return t.restoreUnit(ctx, u, k)
		}
		return t.restoreTo(ctx, k, to)
	}
	return fmt.Errorf("%w: conflict %s of tree %s", control.ErrNotFound, id, t.name)
}

// restore copies a kept object to a path. What stands there is kept in its turn.
func (t *tree) restore(ctx context.Context, r *inspect.Root, file string, p signature.Path) error {
	d, err := t.openDisk(r)
	if err != nil {
		return err
	}
	defer d.Close()
	keep := func(dir *os.File, name string) error {
		c, err := d.KeepReplaced(ctx, dir, name, p, disk.Note{Why: "stood here before a kept state was restored", Node: t.node.name, Ran: t.ran()})
		if err == nil {
			t.kept.add(c.ID, c.Sig.Hash)
		}
		return err
	}
	root := t.cfg.Load().Path
	return restore.Object(file, restore.Target{Root: root, Path: string(p), Staging: root + "/" + signature.Private + "/staging", Keep: keep})
}

// Reload takes over what a configuration may change while the node runs.
func (n *Node) Reload(ctx context.Context, c *config.Config) error {
	keys, err := c.Keys()
	if err != nil {
		return err
	}
	if err := n.findRsync(ctx, c); err != nil {
		return err
	}
	before := n.identity.Keys()
	if err := n.identity.Reload(keys); err != nil {
		return err
	}
	if now := n.identity.Keys(); !slices.Equal(before, now) {
		n.log.Info("cluster key changed", "uses", now[0], "accepts", now, "before", before)
	}
	if err := n.cluster.SetKeys(keys.Gossip(c.Cluster), keys.Beacon(c.Cluster)); err != nil {
		return err
	}
	if err := n.cluster.SetSeeds(c.Gossip.Seeds); err != nil {
		return err
	}
	n.mu.Lock()
	var gone []*slot
	for name, s := range n.trees {
		if _, ok := c.Tree(name); !ok {
			delete(n.trees, name)
			s.cancel()
			gone = append(gone, s)
		}
	}
	var changed []*tree
	for i := range c.Trees {
		cfg := &c.Trees[i]
		s := n.trees[cfg.Name]
		if s == nil {
			n.run(cfg)
			continue
		}
		s.cfg = cfg
		if s.tree != nil {
			s.tree.cfg.Store(cfg)
			changed = append(changed, s.tree)
		}
	}
	n.cfg = c
	n.mu.Unlock()
	n.introduceAll()
	for _, s := range gone {
		select {
		case <-s.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for _, s := range gone {
		for _, p := range n.hub.Peers() {
			err := n.hub.Send(p.ID, message.TypeClose, message.Close{Tree: s.cfg.Name}.Encode())
			if err != nil && !errors.Is(err, session.ErrGone) {
				n.hub.Drop(p.ID, fmt.Errorf("tell of a tree taken out: %w", err))
			}
		}
	}
	for _, t := range changed {
		t.post(ctx, replica.Rules{Delay: time.Duration(t.cfg.Load().Delay), Brake: brakeRule(t.cfg.Load())})
	}
	return nil
}

// restoreTo copies an entry to a path of the tree, where it counts as a user's edit.
func (t *tree) restoreTo(ctx context.Context, k disk.Conflict, to string) error {
	p, err := signature.ParsePath(to)
	if err != nil {
		return fmt.Errorf("%w: %w", control.ErrRefused, err)
	}
	ok := t.root.with(ctx, func(r *inspect.Root) { err = t.restore(ctx, r, k.File, p) })
	if !ok {
		return ctx.Err()
	}
	// The monitor leaves out what our own process did. Whoever asked may have gone by now.
	told, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	t.post(told, replica.Hinted{Paths: []signature.Path{p}, Deep: true})
	return err
}

// listConflicts describes the entries of the conflict store for the control socket.
func (t *tree) listConflicts(ctx context.Context) (all []control.Conflict, err error) {
	kept, err := t.conflicts(ctx)
	if err != nil {
		return nil, err
	}
	shown := map[signature.Path]string{}
	if err := t.call(ctx, func() {
		for _, k := range kept {
			if r, _ := t.store.Get(k.Path); len(r.Versions) > 0 {
				shown[k.Path] = r.Versions[0].Dot.String()
			}
		}
	}); err != nil {
		return nil, err
	}
	for _, k := range kept {
		all = append(all, control.Conflict{
			Winner: shown[k.Path],
			ID:     k.ID, Tree: t.name, Path: string(k.Path), Why: k.Note.Why, When: time.Unix(0, k.Note.When), Node: k.Note.Node,
			Version: k.Note.Version, Type: k.Sig.Type.String(), Size: k.Size, MTime: time.Unix(0, k.Sig.MTime), Object: k.File,
		})
	}
	return all, nil
}

func errNoTree(name string) error { return fmt.Errorf("%w: tree %s", control.ErrNotFound, name) }
