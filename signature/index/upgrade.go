package index

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/clsync/clsync/signature"
)

// format is raised whenever a bucket comes or goes, or an entry is written otherwise.
const format = "3"

// A layout lists the buckets of an index in the order of the numbers by which a program
// weighed their entries. The last holds the format.
type layout []bucket

var current = layout{records, dots, hashes, inodes, leaves, tombstones, ledger, metas}

// layouts are those that programs have written, by format. Some of format 2 have
// tombstones already.
var layouts = map[string][]layout{
	"1":    {{records, dots, hashes, inodes, ledger, metas}},
	"2":    {{records, dots, hashes, inodes, leaves, ledger, metas}, current},
	format: {current},
}

// layoutOf returns the layout of so many buckets, or the current one: a later program's
// format can be read all the same.
func layoutOf(buckets int) layout {
	for _, all := range layouts {
		for _, l := range all {
			if len(l) == buckets {
				return l
			}
		}
	}
	return current
}

// accepts looks at the format before anything else is believed: what a later program
// wrote may look like damage, and is none.
func accepts(got string, buckets int) error {
	if got == "" {
		return damage("no format")
	}
	known, ok := layouts[got]
	if !ok {
		return fmt.Errorf("its format is %q, of a later program; this one reads up to %q. Start that program or a later one; or move the index away: the node then joins anew, and what was deleted elsewhere meanwhile may come back", got, format)
	}
	for _, l := range known {
		if len(l) == buckets {
			return nil
		}
	}
	return damage("%d buckets in format %q", buckets, got)
}

// upgrade rebuilds a sound index of an earlier format under another name and puts that in
// its place: records, ledger and fields as they are, and all that is derived from the
// records anew. A proof that holds is renewed, as when compacting.
func upgrade(dir, path string, f *os.File, sound survey, proof Proof) (err error) {
	fresh := filepath.Join(dir, newName)
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("upgrade from format %q: %w", sound.fields[fieldFormat], err), os.RemoveAll(fresh))
		}
	}()
	now, err := proof.encode(f)
	if err != nil {
		return err
	}
	if err := begin(fresh); err != nil {
		return err
	}
	from, err := start(path, proof)
	if err != nil {
		return err
	}
	to, err := start(fresh, proof)
	if err == nil {
		if now != nil && string(now) == string(sound.fields[fieldProof]) {
			sound.fields[fieldProof] = to.proof
		}
		err = to.takeOver(from, sound.fields)
		to.release()
		err = errors.Join(err, shut(to.db, to.file, to.torn))
	}
	from.release()
	if err = errors.Join(err, shut(from.db, from.file, from.torn)); err != nil {
		return err
	}
	if err := verifyPath(fresh); err != nil {
		return err
	}
	return replace(dir, fresh, path)
}

// takeOver fills an empty index with what another holds.
func (s *Store) takeOver(from *Store, fields map[string][]byte) error {
	const batch = 20000
	write := func(atLeast int) bool {
		if s.err == nil && s.pending() >= atLeast {
			s.fail(s.commit())
		}
		return s.err == nil
	}
	from.Ascend("", func(r signature.Record) bool {
		s.Put(r)
		return write(batch)
	})
	from.Journal(func(e signature.JournalEntry) bool {
		s.PutJournal([]signature.JournalEntry{e})
		return write(batch)
	})
	if err := errors.Join(from.err, s.err); err != nil {
		return err
	}
	for name, b := range fields {
		if name != fieldFormat && name != fieldSum {
			s.setField(name, b)
		}
	}
	s.setField(fieldSum, s.tally.encode())
	write(0)
	return s.err
}
