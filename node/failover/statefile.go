package failover

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/clsync/clsync/node/guard"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
)

// A savedTerm is a lease that is held here, and must be claimed again after a restart.
type savedTerm struct {
	epoch uint64
	alone bool
}

// The format of leases.json. Unit names are bytes, not text.
type (
	leaseFile struct {
		Version int         `json:"version"`
		Known   bool        `json:"known"`
		Left    bool        `json:"left,omitempty"`
		Members []string    `json:"members"`
		Floor   uint64      `json:"floor"`
		Grants  []grantLine `json:"grants"`
		Held    []heldLine  `json:"held"`

		Forgotten uint64 `json:"forgotten,omitempty"`
	}
	grantLine struct {
		Tree   string `json:"tree"`
		Unit   []byte `json:"unit"`
		Epoch  uint64 `json:"epoch"`
		Holder string `json:"holder"`
		TTL    int64  `json:"ttl_ms"`
		Kept   bool   `json:"kept,omitempty"`
	}
	heldLine struct {
		Tree  string `json:"tree"`
		Unit  []byte `json:"unit"`
		Epoch uint64 `json:"epoch"`
		Alone bool   `json:"alone,omitempty"`
	}
)

// readLeases reads the voter's memory and the saved terms. Without a file both are empty. A damaged
// file is set aside, and counts as none.
func readLeases(path string, log *slog.Logger) (lease.Memory, map[lease.Unit]savedTerm, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return lease.Memory{}, map[lease.Unit]savedTerm{}, nil
	}
	if err != nil {
		return lease.Memory{}, nil, fmt.Errorf("read leases: %w", err)
	}
	m, held, err := parseLeases(b)
	if err == nil {
		return m, held, nil
	}
	aside := path + ".damaged"
	if err := os.Rename(path, aside); err != nil {
		return lease.Memory{}, nil, fmt.Errorf("set damaged leases aside: %w", err)
	}
	log.Error("what this node remembers of leases is damaged; it votes again once it has learned from the others. Look after the disk (dmesg, smartctl)", "aside", aside, "err", err)
	return lease.Memory{}, map[lease.Unit]savedTerm{}, nil
}

func parseLeases(b []byte) (lease.Memory, map[lease.Unit]savedTerm, error) {
	var f leaseFile
	if err := json.Unmarshal(b, &f); err != nil {
		return lease.Memory{}, nil, err
	}
	if f.Version != 1 {
		return lease.Memory{}, nil, fmt.Errorf("version %d, want 1", f.Version)
	}
	m := lease.Memory{Known: f.Known, Left: f.Left, Members: f.Members, Floor: f.Floor, Forgotten: f.Forgotten, Grants: map[lease.Unit]lease.Grant{}}
	for _, g := range f.Grants {
		id, err := signature.ParseNodeID(g.Holder)
		if err != nil {
			return lease.Memory{}, nil, err
		}
		m.Grants[lease.Unit{Tree: g.Tree, Name: string(g.Unit)}] = lease.Grant{Epoch: g.Epoch, Holder: id, TTL: time.Duration(g.TTL) * time.Millisecond, Kept: g.Kept}
	}
	held := map[lease.Unit]savedTerm{}
	for _, h := range f.Held {
		held[lease.Unit{Tree: h.Tree, Name: string(h.Unit)}] = savedTerm{h.Epoch, h.Alone}
	}
	return m, held, nil
}

// write makes what the voter remembers and this node holds durable.
func (l *Leases) write() (err error) {
	m := l.voter.Memory()
	f := leaseFile{Version: 1, Known: m.Known, Left: m.Left, Members: m.Members, Floor: m.Floor, Forgotten: m.Forgotten}
	for _, u := range slices.SortedFunc(maps.Keys(m.Grants), lease.Unit.Compare) {
		g := m.Grants[u]
		f.Grants = append(f.Grants, grantLine{u.Tree, []byte(u.Name), g.Epoch, g.Holder.String(), g.TTL.Milliseconds(), g.Kept})
	}
	for _, u := range slices.SortedFunc(maps.Keys(l.units), lease.Unit.Compare) {
		if s := l.units[u]; s.saved {
			f.Held = append(f.Held, heldLine{u.Tree, []byte(u.Name), s.term.epoch, s.term.alone})
		}
	}
	defer func() { l.noteWrite(err) }()
	b, err := json.MarshalIndent(f, "", " ")
	if err != nil {
		return err
	}
	if err := shell.WriteDurably(l.path, append(b, '\n')); err != nil {
		return fmt.Errorf("write leases: %w", err)
	}
	return nil
}

// noteWrite keeps the result of a write for status, and logs the first failure.
func (l *Leases) noteWrite(err error) {
	if err == nil {
		clear(l.unwritten)
	} else if l.writeErr == nil {
		l.log.Error("this node grants no new lease until it can write its votes; make room or mend the disk, it goes on by itself", "err", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writeErr = err
}

// writeAgain repeats a write that has failed. The next vote may be days away.
func (l *Leases) writeAgain() {
	if l.writeErr != nil && l.write() == nil {
		l.log.Info("votes can be written again")
	}
}

// noteTerm takes the term to be saved from the holder, and reports whether it is a new one. Only yield removes a term.
func (s *unitLease) noteTerm() (changed bool) {
	epoch, holds := s.holder.Note()
	now := savedTerm{epoch, s.holder.Alone()}
	if changed = holds && now != s.term; changed {
		s.saved, s.term = true, now
	}
	return changed
}

// The expiries of the held leases are kept in the run folder, so that "clsync guard" or a restarted
// daemon can stop the workloads in time.

// readExpiries reads the expiries that were written before a restart.
func (l *Leases) readExpiries() error {
	_, all, err := guard.Read(l.node.Config().RunDir)
	for _, pending := range all {
		l.unit(lease.Unit{Tree: pending.Tree, Name: string(pending.Unit)}).oldExpiry = time.Duration(pending.At) * time.Millisecond
	}
	return err
}

// writeExpiries writes the expiries of all saved terms, if one has advanced by ttl/20 or their number
// has changed.
func (l *Leases) writeExpiries(now time.Duration) {
	l.expiriesDue = false
	var all []guard.End
	ends := map[lease.Unit]time.Duration{}
	moved := false
	for u, s := range l.units {
		if !s.saved {
			continue
		}
		end, alone := s.oldExpiry, s.term.alone
		if h := s.holder; h != nil && h.Holds(now) {
			end, alone = now+h.Left(now), h.Alone()
			if alone {
				end = now + l.ttl
			}
		}
		t, ok := l.node.Config().Tree(u.Tree)
		if !ok || end <= now {
			continue
		}
		all = append(all, guard.End{Node: l.node.Name(), Tree: u.Tree, Unit: []byte(u.Name), Epoch: s.term.epoch,
			At: end.Milliseconds(), Alone: alone, Root: t.Path, Hooks: t.Hooks})
		ends[u] = end
		moved = moved || end-l.written[u] > l.ttl/20
	}
	if !moved && l.written != nil && len(ends) == len(l.written) {
		return
	}
	if err := guard.Write(l.node.Config().RunDir, l.ttl, all); err != nil {
		l.log.Warn("it cannot be noted when leases end: clsync guard, and a daemon that is started anew, may stop what runs too early", "err", err)
		return
	}
	l.written = ends
}
