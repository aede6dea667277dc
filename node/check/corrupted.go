package check

import (
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A corruptedFile is a finding of the scrub or of an inspection. It is valid while the file's record and stat are unchanged.
// After that it stays to the end of the scrub's round, in case the same content is found with another stat.
type corruptedFile struct {
	Path  []byte         `json:"path"`
	Why   string         `json:"why"`
	Since time.Time      `json:"since"`
	Stat  signature.Stat `json:"mark"`
	Hash  []byte         `json:"hash"`            // that the record says
	Found []byte         `json:"found,omitempty"` // that the content has; the first release did not store it

	stale bool // it was not valid when the findings were last listed
}

func (f corruptedFile) isStale() bool { return f.stale }

// is reports whether a stat is of that file, and it was not touched or written since.
func (f corruptedFile) is(m signature.Stat) bool {
	return m.Ino == f.Stat.Ino && m.Size == f.Stat.Size && m.MTime == f.Stat.MTime
}

// matches reports whether the finding is still valid for a record.
func (f corruptedFile) matches(r signature.Record) bool {
	return r.Stat.SameButDevice(f.Stat) && string(r.OnDisk.Hash.Sum[:]) == string(f.Hash)
}

// NoteCorrupted remembers a file whose content has another hash than its record, and says so once. It must not run in the loop.
func (ck *Checker) NoteCorrupted(r signature.Record, hash signature.Hash) {
	s, why := &ck.scrub, describeRot(hash, r.OnDisk.Hash)
	found := corruptedFile{Path: []byte(r.Path), Why: why, Since: clock.Now(), Stat: r.Stat, Hash: r.OnDisk.Hash.Sum[:], Found: hash.Sum[:]}
	s.mu.Lock()
	i := slices.IndexFunc(s.state.Rotten, func(f corruptedFile) bool { return string(f.Path) == string(r.Path) })
	known := i >= 0 && s.state.Rotten[i].matches(r) && string(s.state.Rotten[i].Found) == string(found.Found)
	if i < 0 && len(s.state.Rotten) >= maxCorrupted {
		i = slices.IndexFunc(s.state.Rotten, corruptedFile.isStale)
	}
	switch {
	case known:
	case i >= 0:
		s.state.Rotten[i] = found
	case len(s.state.Rotten) < maxCorrupted:
		s.state.Rotten = append(s.state.Rotten, found)
	}
	s.mu.Unlock()
	if known {
		return
	}
	ck.tree.Log.Error("content has changed on the disk, and nobody changed it; it is not sent to anybody. Look after the disk (dmesg, smartctl); to have it right again: clsync repair",
		"path", r.Path.Quote(), "what", why)
	ck.saveScrub()
}

// forgetCorrupted forgets a finding once the file was read as recorded. A disk may fail only for a while.
func (ck *Checker) forgetCorrupted(r signature.Record) {
	s := &ck.scrub
	s.mu.Lock()
	n := len(s.state.Rotten)
	s.state.Rotten = slices.DeleteFunc(s.state.Rotten, func(f corruptedFile) bool { return f.matches(r) })
	forgot := len(s.state.Rotten) < n
	s.mu.Unlock()
	if forgot {
		ck.saveScrub()
	}
}

// RecogniseRot marks the inspections that have found a corrupted file again, under whatever name. So a user's chmod, rename
// or link does not make a change of what was reported as rot. It runs in the loop.
func (ck *Checker) RecogniseRot(results []replica.InspectResult) {
	s := &ck.scrub
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.state.Rotten) == 0 {
		return
	}
	byHash := map[string][]corruptedFile{}
	for _, f := range s.state.Rotten {
		byHash[string(f.Found)] = append(byHash[string(f.Found)], f)
	}
	for i := range results {
		found := results[i].Found.OrUnreadable()
		same := byHash[string(found.Sig.Hash.Sum[:])]
		if j := slices.IndexFunc(same, func(f corruptedFile) bool { return f.is(found.Stat) }); j >= 0 {
			results[i].RottedFrom = found.Sig.Hash
			copy(results[i].RottedFrom.Sum[:], same[j].Hash)
		}
	}
}

// Corrupted lists the corrupted files that have not changed since. It runs in the loop.
func (ck *Checker) Corrupted() (notes []control.PathNote) {
	s := &ck.scrub
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.state.Rotten {
		f := &s.state.Rotten[i]
		r, ok := ck.tree.Index().Get(signature.Path(f.Path))
		if f.stale = !ok || !f.matches(r); !f.stale {
			notes = append(notes, control.PathNote{Path: string(f.Path), Reason: f.Why, Since: f.Since})
		}
	}
	slices.SortFunc(notes, func(a, b control.PathNote) int { return strings.Compare(a.Path, b.Path) })
	return notes
}
