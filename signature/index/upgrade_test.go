package index

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/bbolt"

	"github.com/clsync/clsync/signature"
)

// rewritten makes the index in dir what a program with another layout and format would
// have written.
func rewritten(t *testing.T, dir, format string, l layout, extra ...string) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, FileName), private, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for b := range buckets {
			if !slices.Contains(l, b) {
				if err := tx.DeleteBucket([]byte(bucketNames[b])); err != nil {
					return err
				}
			}
		}
		for _, name := range extra {
			if _, err := tx.CreateBucket([]byte(name)); err != nil {
				return err
			}
		}
		meta := tx.Bucket([]byte(bucketNames[metas]))
		if err := meta.Put([]byte(fieldFormat), seal(fieldFormat, []byte(format))); err != nil {
			return err
		}
		sealed := bytes.Clone(meta.Get([]byte(fieldSum)))
		tally, _ := decodeTally(sealed[:len(sealed)-crcLen])
		tally.sum = 0
		for i, b := range l {
			if err := tx.Bucket([]byte(bucketNames[b])).ForEach(func(k, v []byte) error {
				if b != metas || string(k) != fieldSum {
					tally.sum += weigh(bucket(i), v)
				}
				return nil
			}); err != nil {
				return err
			}
		}
		return meta.Put([]byte(fieldSum), seal(fieldSum, tally.encode()))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}

// An index that an earlier program wrote is gone on with: no tombstone is forgotten, and
// the actor is the same.
func TestAnEarlierFormatIsRebuilt_I5_I11(t *testing.T) {
	for written, all := range layouts {
		for _, l := range all {
			file, _ := aged(t)
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, FileName), file, private); err != nil {
				t.Fatal(err)
			}
			s := mustOpen(t, dir, here)
			gone := sample(5000)
			gone.Versions[0].Sig, gone.OnDisk = signature.Signature{Type: signature.Absent}, signature.Signature{Type: signature.Absent}
			gone.Applied.Version, gone.Stat = gone.Versions[0], signature.Stat{}
			s.Put(gone)
			actor := signature.Actor{Incarnation: 4} // proven from here on
			committed(t, s, Meta{TreeID: "aged", Actor: actor, Reserved: 7, Pruned: signature.VersionVector{actor: 2}})
			says, was := dump(s, nil), s.Meta()
			closed(t, s)
			rewritten(t, dir, written, l)

			for i, want := range []string{written, ""} {
				if want == format {
					want = ""
				}
				s = mustOpen(t, dir, here)
				f := s.Found()
				if f.State != Continued || !f.Continuous || !f.Clean || f.Actor != actor || f.Upgraded != want {
					t.Fatalf("format %s, %d buckets, opening %d: %+v", written, len(l), i+1, f)
				}
				if d := cmp.Diff(says, dump(s, nil)); d != "" {
					t.Errorf("format %s, %d buckets: %s", written, len(l), d)
				}
				if d := cmp.Diff(was, s.Meta()); d != "" {
					t.Errorf("format %s, %d buckets: %s", written, len(l), d)
				}
				found := false
				s.Tombstones("", func(p signature.Path) bool { found = p == gone.Path; return true })
				if !found {
					t.Errorf("format %s, %d buckets: a tombstone is forgotten", written, len(l))
				}
				closed(t, s)
			}
		}
	}
}

// A copy of an earlier program's index proves nothing by being rebuilt.
func TestRebuildingProvesNothing_I11(t *testing.T) {
	dir := lived(t)
	rewritten(t, dir, "2", layouts["2"][0])
	path := filepath.Join(dir, FileName)
	b, err := os.ReadFile(path)
	if err == nil {
		err = errors.Join(os.Remove(path), os.WriteFile(path, b, private))
	}
	if err != nil {
		t.Fatal(err)
	}
	s := mustOpen(t, dir, here)
	defer s.Close()
	if f := s.Found(); f.Upgraded != "2" || f.Continuous {
		t.Errorf("%+v", f)
	}
}

// What a later program wrote is refused before its buckets are looked for, stays as it
// is, and the words say what to do.
func TestALaterLayoutStays(t *testing.T) {
	dir := lived(t)
	rewritten(t, dir, "4", current, "units")
	_, err := Open(dir, here)
	if err == nil || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "later program") {
		t.Fatalf("opened: %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, FileName)); err != nil {
		t.Error(err)
	}
}

// Damage in an earlier program's index is damage.
func TestAnEarlierFormatIsVerified(t *testing.T) {
	dir := lived(t)
	rewritten(t, dir, "2", layouts["1"][0])
	s := mustOpen(t, dir, here)
	defer s.Close()
	if f := s.Found(); f.State != Damaged {
		t.Errorf("six buckets in format 2: %+v", f)
	}
}
