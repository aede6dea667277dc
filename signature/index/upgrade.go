package index

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/clsync/clsync/signature"
)

// format is raised whenever a bucket is added or removed, or the encoding of an entry changes.
const format = "3"

// A layout lists the buckets of one format. A bucket's position is the number that goes
// into the weights of its entries. The last bucket contains the format field.
type layout []bucket

var current = layout{records, dots, hashes, inodes, leaves, tombstones, journal, metas}

// layouts are those that programs have written, by format. Some of format 2 have
// tombstones already.
var layouts = map[string][]layout{
	"1":    {{records, dots, hashes, inodes, journal, metas}},
	"2":    {{records, dots, hashes, inodes, leaves, journal, metas}, current},
	format: {current},
}

// layoutOf returns the layout with that many buckets. It defaults to the current one, so
// that the format field of a later release can still be read.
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

// accepts checks the format. That comes first, because an index from a later release could
// be mistaken for a damaged one.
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

// upgrade rebuilds a sound index of an earlier format in a new file and renames that over
// it. Records, journal and fields are copied, and the derived keys made anew. A valid
// continuity proof is renewed.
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
		err = to.copyFrom(from, sound.fields)
		to.release()
		err = errors.Join(err, closeBolt(to.db, to.file, to.torn))
	}
	from.release()
	if err = errors.Join(err, closeBolt(from.db, from.file, from.torn)); err != nil {
		return err
	}
	if err := verifyPath(fresh); err != nil {
		return err
	}
	return replace(dir, fresh, path)
}

// copyFrom fills an empty index from another.
func (s *Store) copyFrom(from *Store, fields map[string][]byte) error {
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
