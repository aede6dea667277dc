package disk

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// hookSync calls before for each fsync, which fails with its error.
func hookSync(t *testing.T, before func(stat signature.Stat, path string) error) {
	if os.Getuid() != 0 {
		t.Skip("needs root, to set owners")
	}
	old := fsync
	t.Cleanup(func() { fsync = old })
	fsync = func(f *os.File) error {
		stat, err := inspect.Fstat(f)
		path, unnamed := os.Readlink(inspect.ProcPath(f))
		return errors.Join(err, unnamed, before(stat, path), old(f))
	}
}

// All that a small batch changes is synced, and new contents before they have their names. Yet ten times
// the paths wait for no more flushes in a row. Here a flush takes a second of a made-up clock.
func TestSmallBatchSharesItsSyncs_I10(t *testing.T) {
	var syncedAs sync.Map // by inode
	hookSync(t, func(stat signature.Stat, path string) error {
		time.Sleep(time.Second)
		syncedAs.Store(stat.Ino, path)
		return nil
	})
	flushes := func(folders int) (n time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, t.TempDir(), SyncAuto)
			var batch []Apply
			for i := range folders {
				batch = append(batch, changesIn(b, strconv.Itoa(i))...)
			}
			syncedAs.Clear()
			begin := time.Now()
			out := b.apply(batch...)
			n = time.Since(begin) / time.Second
			synced := func(path string) any {
				var st unix.Stat_t
				must(t, unix.Stat(path, &st))
				as, ok := syncedAs.Load(st.Ino)
				if !ok {
					t.Errorf("%s is not synced", path)
				}
				return as
			}
			for i, a := range batch {
				b.want(out[i], Done, a)
				if path := b.at(string(a.Path)); a.Content.MoveFrom == "" && synced(path) == path && a.Content.Staged != "" {
					t.Errorf("%s had its name before it was synced", path)
				}
				if a.Keep != "" {
					entry := b.at(".clsync/conflicts/" + out[i].Kept)
					synced(entry + "/" + metaName)
					synced(entry)
					synced(filepath.Dir(entry))
				}
			}
		})
		return n
	}
	if one, ten := flushes(1), flushes(10); ten != one {
		t.Errorf("%d flushes in a row for one folder, %d for ten", one, ten)
	}
}

// changesIn makes a folder, and returns a change of its own, a conflict, an amend and a rename.
func changesIn(b *bench, dir string) []Apply {
	must(b.t, os.Mkdir(b.at(dir), 0o700))
	change := func(p string, target signature.Signature) Apply {
		if target.Type == signature.File {
			b.write(p, "old")
		}
		l := b.inspectPath(p)
		return Apply{Path: l.Path, Target: target, Expect: l.Sig, Stat: l.Stat}
	}
	lost, amended, from := change(dir+"/lost", file("new")), change(dir+"/amended", file("old")), change(dir+"/from", file("old"))
	lost.Content, lost.Keep = b.stage(dir, "new"), dir
	moved := Apply{Path: from.Path + "2", Target: from.Expect, Content: Content{MoveFrom: from.Path, Sig: from.Expect, Stat: from.Stat}}
	return []Apply{change(dir, kind(signature.Folder)), lost, amended, moved}
}

func TestFailedSyncFailsItsPathAlone_I12(t *testing.T) {
	hookSync(t, func(stat signature.Stat, _ string) error {
		if stat.Mode&0o777 == 0o711 {
			return unix.EIO
		}
		return nil
	})
	b := newBench(t, t.TempDir(), SyncAuto)
	batch := append(changesIn(b, "good"), changesIn(b, "bare")[0])
	batch = append(batch, changesIn(b, "bad")[1:]...)
	for i := 4; i < len(batch); i++ {
		batch[i].Target.Mode = 0o711
	}
	for i, r := range b.apply(batch...) {
		if i < 4 {
			b.want(r, Done, batch[i])
		} else if amended := r.Path == "bare" || r.Path == "bad/amended"; !errors.Is(r.Err, unix.EIO) || r.Touched != amended {
			t.Errorf("%s: %v; touched: %v", r.Path, r.Err, r.Touched)
		}
	}
	if b.read("bad/lost") != "old" || b.read("bad/from") != "old" {
		t.Error("a file is gone whose successor could not be synced")
	}
	b.clean()
}
