package tree

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/transfer/disk"
)

// answerIn is how long a tree may take to answer before it counts as stuck.
const answerIn = 2 * time.Second

// maxWriters bounds the open files for which status looks up the writing process.
const maxWriters = 3

// Status completes s, which has the tree's name and path. It returns soon even if the loop hangs.
func (t *Tree) Status(ctx context.Context, s control.Tree) control.Tree {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	before := t.index.Operations()
	core, ok := t.askStatus(ctx)
	switch last := cmp.Or(t.lastStatus.Load(), &s); {
	case ok:
		t.lastStatus.Store(new(core))
	case t.worksSince(before):
		core = *last
		core.Queue = max(core.Queue, 1) // it must not pass for a tree at rest
	default:
		s.State, s.Reason = control.Stopped, "does not answer: its disk may hang"
		s.Counters = last.Counters // metrics must not fall back to zero
		return s
	}
	core.Open = slices.Clone(core.Open)
	for i := range core.Open { // outside the loop, since it is slow
		p := &core.Open[i]
		if i < maxWriters && core.State != control.Stopped {
			p.Reason = cmp.Or(disk.WriterOf(filepath.Join(s.Path, p.Path)), "some program") + " has it open here"
		}
	}
	core.Name, core.Path = s.Name, s.Path
	return core
}

// loopStatus collects the status from the core and the features. It runs in the loop.
func (t *Tree) loopStatus() control.Tree {
	st, c := t.core.State(), t.core.Counters()
	s := control.Tree{
		State: control.Running, Files: int64(t.index.Len()), Pending: int64(st.Pending), PendingBytes: st.PendingBytes,
		Conflicts: t.Kept.Count(), KeptLost: t.Kept.RecentlyWiped(clock.Now()), Queue: int64(st.Dirty + st.Inspecting + st.Vanished + st.Fetching + st.Applying),
		Undecided: int64(st.Conflicts), Local: int64(st.Local), Resting: t.Kept.Resting.Load(),
		Counters: control.Counters{
			VersionsMade: int64(c.VersionsMade), FolderVersionsMade: int64(c.FolderVersionsMade),
			RecordsApplied: int64(c.RecordsApplied), RecordsSent: int64(c.RecordsSent), RecordsReceived: int64(c.RecordsReceived),
			ContentsSent: t.Exchange.ContentsSent.Load(), ContentsReceived: int64(c.ContentsReceived),
			BytesSent: t.Exchange.BytesSent.Load(), BytesReceived: int64(c.BytesReceived), RsyncRuns: t.Exchange.RsyncRuns.Load(),
			Echoes: int64(c.Echoes), EchoesSuppressed: int64(c.EchoesSuppressed), Inspections: int64(c.Inspections), Applies: int64(c.Applies),
			ConflictsMade: int64(c.Conflicts), Overflows: t.Scanner.Overflows.Load(), Scans: t.Scanner.ScanCount.Load(),
			Comparisons: int64(c.Comparisons), TombstonesDropped: int64(c.TombstonesDropped),
		},
	}
	if !t.Scanned.Load() {
		s.State = control.Scanning
	}
	s.Backend, s.BackendReason = t.Scanner.Backend()
	s.RsyncError = t.Exchange.WhyNoRsync()
	if _, _, reason := t.Root.State(); reason != nil {
		s.State, s.Reason = control.Stopped, reason.Error()
	}
	if why := t.WhyStalled(); why != "" {
		s.State, s.Reason = control.Stopped, why
	}
	if b := t.core.Braked(); b.Paths > 0 {
		s.Braked, s.BrakedSince = int64(b.Paths), &b.Since
	}
	s.UnitsFull, s.Incarnations = t.core.UnitsFull(), len(t.core.Known())
	s.Frozen = t.Operations.Frozen()
	now := clock.Now()
	s.Behind, s.Reading = t.Units.Points.AllBehind(now), t.Scanner.Reading(now)
	if m := control.FirstMerge(t.core.FirstMerge()); now.Sub(m.Met) < 24*time.Hour {
		m.Met = m.Met.UTC()
		s.FirstMerge = &m
	}
	if n, since := t.core.Busy(); n > 0 {
		s.Busy, s.BusySeconds = int64(n), now.Sub(since).Seconds()
	}
	t.listUnits(&s)
	t.listStuck(&s)
	t.listMissing(now, &s)
	t.listOthers(&s)
	for _, id := range t.core.Joining() {
		if id == replica.Anyone {
			s.Joining = append(s.Joining, "any other node")
			continue
		}
		s.Joining = append(s.Joining, t.node.KnownName(id))
	}
	s.Scrub = t.Checker.ScrubStatus()
	if found := t.index.Found(); found.State == index.Damaged {
		if _, err := os.Lstat(found.Aside); err == nil { // until an operator removes the file
			s.IndexDamage, s.IndexAside = found.Reason.Error(), found.Aside
		}
	}
	s.IndexGone = t.index.Gone()
	for _, l := range t.core.Lags() {
		s.Peers = append(s.Peers, t.lag(now, l))
	}
	return s
}

func (t *Tree) lag(now time.Time, l replica.Lag) control.Lag {
	out := control.Lag{ID: l.ID.String(), Name: t.node.KnownName(l.ID), Records: int64(l.Records), Bytes: l.Bytes, Connected: l.Connected}
	if s := t.sessions[l.ID]; s != nil {
		if out.Braked = int64(s.braked); out.Braked > 0 { // changes applied since the brake was pulled do not count
			out.Records, out.Bytes = min(out.Records, out.Braked+int64(l.Unknown)), l.UnknownBytes
		}
	}
	out.AtLeast = l.Capped() && out.Records == int64(l.Records)
	if !l.Since.IsZero() {
		out.Seconds = now.Sub(l.Since).Seconds()
	}
	return out
}
