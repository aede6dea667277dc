package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A file may change more often than a slow link can carry it. If each fetched content were dropped for the next version,
// the file would fill the link and never arrive (I12). So the fetched version is applied as an interim version. The
// result is that of an apply which began just before the next version was merged: the path stays pending, and has a better basis.

// Before a path has been pending for defaultInterimAfter, fetching it again costs little and spares an apply.
const defaultInterimAfter = time.Second

// changing is called before a record changes. It remembers a version that is superseded while its content is on its way.
func (fe *fetcher) changing(old, r signature.Record) {
	d := fe.pending.all[r.Path]
	switch {
	case d == nil:
	case !onlyWritten(old, r):
		d.interim = nil
	case d.content && (fe.byHash[d.hash] == r.Path || fe.isStaged(r.Path, d)):
		d.interim = new(old.Versions[0])
	}
}

// onlyWritten reports whether all that has happened to a file is that its author wrote to it again. After anything else the
// older version must not show any more: it may have been deleted, made private, overruled, or edited here.
func onlyWritten(old, r signature.Record) bool {
	if len(old.Versions) != 1 || len(r.Versions) != 1 || old.Applied != r.Applied || old.OnDisk != r.OnDisk {
		return false
	}
	was, is := old.Versions[0], r.Versions[0]
	was.Sig.Hash, was.Sig.Size, was.Sig.MTime = is.Sig.Hash, is.Sig.Size, is.Sig.MTime
	return was.Sig == is.Sig && was.Dot.Actor == is.Dot.Actor && was.Dot.Seq <= is.Dot.Seq && was.Case == signature.Case{} && is.Case == was.Case
}

// isInterim reports whether a staged content is applied as an interim version. The names of a hard link must all
// have one version, and the files of a point must be of one moment.
func (fe *fetcher) isInterim(s stagedContent) bool {
	p, d := s.Path, fe.pending.all[s.Path]
	if d == nil || d.interim == nil || d.interim.Sig.Hash != s.hash || !d.content || d.hash == s.hash || s.since.Sub(d.since) < fe.cfg.InterimAfter {
		return false
	}
	_, blocked := fe.units.blocked(p)
	linked := fe.links.groups[d.group].len()+fe.links.groups[groupName(*d.interim)].len() > 0
	return !blocked && !linked && !fe.points.at(p).guarded() && !fe.pending.hasLocalSource(p, d)
}

// hasInterim reports whether the interim version of a pending path is staged, and is applied next.
func (fe *fetcher) hasInterim(p signature.Path, d *pendingPath) bool {
	return d != nil && d.interim != nil && fe.isInterim(fe.staged[p])
}
