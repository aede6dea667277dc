package disk

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// without has file systems refuse the flags of renameat2, as NFS and FUSE do.
func without(t *testing.T) {
	renameat2 = func(from int, name string, to int, as string, flags uint) error {
		if flags != 0 {
			return unix.EINVAL
		}
		return unix.Renameat2(from, name, to, as, flags)
	}
	t.Cleanup(func() { renameat2 = unix.Renameat2 })
}

// TestWithoutFlags: where files cannot be exchanged, all is applied but what would put a folder
// in the place of something else. The core then takes two steps.
func TestWithoutFlags(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		without(t)
		onDisk := signature.Inspection{Sig: signature.Signature{Type: signature.Absent}}
		for _, from := range kinds {
			for _, to := range kinds {
				if to == signature.Folder || from == signature.Folder {
					continue
				}
				for _, k := range []signature.Type{from, to} {
					a := Apply{Path: "p", Target: kind(k), Expect: onDisk.Sig, Stat: onDisk.Stat, Keep: "c"}
					if k == signature.Absent {
						a.Target = gone
					} else if k == signature.File {
						a.Target, a.Content = file("content"), b.stage("x", "content")
					}
					onDisk = b.one(Done, a).Found
				}
			}
		}
		d := b.one(Done, Apply{Path: "d", Target: kind(signature.Folder)})
		a := Apply{Path: "d", Target: file("one"), Expect: d.Found.Sig, Stat: d.Found.Stat, Content: b.stage("x", "one")}
		if r := b.one(NoExchange, a); !errors.Is(r.Err, errNoExchange) {
			t.Errorf("a folder becomes a file: %v", r.Err)
		}
		f := b.one(Done, Apply{Path: "d/f", Target: file("one"), Content: b.stage("y", "one")})
		a = Apply{Path: "d/f", Target: kind(signature.Folder), Expect: f.Found.Sig, Stat: f.Found.Stat}
		if r := b.one(NoExchange, a); !errors.Is(r.Err, errNoExchange) {
			t.Errorf("a file becomes a folder: %v", r.Err)
		}
		b.one(Done, Apply{Path: "d/f", Target: gone, Expect: f.Found.Sig, Stat: f.Found.Stat})
		b.one(Done, Apply{Path: "d", Target: gone, Expect: d.Found.Sig, Stat: d.Found.Stat})
		b.clean()
	})
}

// TestUserWithoutFlags: what a user puts there in between is kept.
func TestUserWithoutFlags(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		without(t)
		r := b.one(Done, Apply{Path: "f", Target: file("one"), Content: b.stage("x", "one")})
		failpoint = func(step string, p signature.Path) {
			if step == "exchange" {
				b.write("user", "a user's")
				must(t, os.Rename(b.at("user"), b.at("f")))
			}
		}
		r = b.apply(Apply{Path: "f", Target: file("two"), Expect: r.Found.Sig, Stat: r.Found.Stat, Content: b.stage("x", "two")})[0]
		if r.Outcome != Changed || b.read("f") != "a user's" {
			t.Errorf("%s, %v; shows %s", r.Outcome, r.Err, b.read("f"))
		}
		b.clean()
	})
}

// TestLimits: what the file system cannot do is said before anything fails.
func TestLimits(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		before, err := os.ReadDir(b.dir)
		must(t, err)
		private, err := b.root.OpenPrivate()
		must(t, err)
		defer private.Close()
		if all, err := Limits(private); err != nil || len(all) > 0 {
			t.Errorf("limits: %q, %v", all, err)
		}
		without(t)
		all, err := Limits(private)
		if err != nil || len(all) != 1 || !strings.Contains(all[0], "exchange") || !strings.HasPrefix(all[0], b.dir+" is on ") {
			t.Errorf("limits: %q, %v", all, err)
		}
		if after, err := os.ReadDir(b.dir); err != nil || len(after) != len(before) {
			t.Errorf("left: %v, %v", after, err)
		}
	})
}

// A file with a second name is copied instead of moved. That shows only after a large batch has synced
// its file system, and a power cut must not leave the new name without its content.
func TestLateCopyIsSyncedBeforeItHasItsName(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.write("a", "content")
		must(t, os.Link(b.at("a"), b.at("mate")))
		l := b.inspectPath("a")
		synced := false // any copy will do: across a quota folder, b is a clone of it
		old := fsync
		defer func() { fsync = old }()
		fsync = func(f *os.File) error {
			var st unix.Stat_t
			must(t, unix.Fstat(int(f.Fd()), &st))
			isCopy := st.Mode&unix.S_IFMT == unix.S_IFREG && st.Size == l.Sig.Size && st.Ino != l.Stat.Ino
			synced = synced || isCopy && unix.Access(b.at("b"), unix.F_OK) != nil
			return old(f)
		}
		b.one(Done, Apply{Path: "b", Target: file("content"), Content: Content{MoveFrom: "a", Sig: l.Sig, Stat: l.Stat}})
		if !synced {
			t.Error("the copy got its name before it was synced")
		}
	})
}

// FUSE and NFS give a replaced file that is open a hidden name, and remove that some time after the last close.
// All times here are virtual, so the test does not depend on the machine's speed.
func TestHiddenNameGoesBeforeTheFolderGetsItsTime_I3(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, t.TempDir(), SyncAuto)
		without(t)
		must(t, os.Mkdir(b.at("d"), 0o755))
		var batch []Apply
		for _, name := range []string{"closed", "held1", "held2"} {
			b.write("d/"+name, "old")
			l := b.inspectPath("d/" + name)
			batch = append(batch, Apply{Path: signature.Path("d/" + name), Target: file("new"), Content: b.stage(name, "new"), Expect: l.Sig, Stat: l.Stat})
		}
		date := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
		must(t, os.Chtimes(b.at("d"), date, date))
		const late = 10 * time.Millisecond
		defer func() { failpoint = func(string, signature.Path) {} }()
		failpoint = func(step string, p signature.Path) {
			if hidden := b.at(string(p) + ".hidden"); step == "exchange" {
				must(t, os.Link(b.at(string(p)), hidden))
				if p == "d/closed" {
					time.AfterFunc(late, func() { os.Remove(hidden) })
				}
			}
		}
		began := time.Now()
		for i, r := range b.apply(batch...) {
			b.want(r, Done, batch[i])
		}
		if took := time.Since(began); took >= 2*hiddenWait {
			t.Errorf("files that users hold open took %v", took)
		}
		time.Sleep(2 * late) // virtual: lets the removal happen if the apply has not waited for it
		if got := b.inspectPath("d").Sig.MTime; got != date.UnixNano() {
			t.Errorf("the folder has the time %v", time.Unix(0, got))
		}
	})
}

// Only hidden names excuse a folder of ours that cannot be removed, and only they are deleted unseen by a sweep.
func TestOnlyHiddenNamesAreLeftToGo_I2(t *testing.T) {
	for name, hidden := range map[string]bool{".fuse_hidden0000001500000001": true, ".nfs000000000012d3a800000001": true, ".nfsrc": false, "0": false} {
		top := t.TempDir()
		must(t, os.Mkdir(top+"/run", 0o700))
		must(t, os.WriteFile(top+"/run/"+name, nil, 0o600))
		grace, err := os.Open(top)
		must(t, err)
		defer grace.Close()
		dir, err := openFolder(grace, "run")
		must(t, err)
		defer dir.Close()
		if err := dropRun(grace, dir, "run"); err == nil || errors.Is(err, errBusy) != hidden {
			t.Errorf("with %s: %v", name, err)
		}
	}
}
