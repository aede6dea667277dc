package sent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

const sec = int64(time.Second)

// base is a file that was left alone for long.
var base = Stat{Dev: 1, Ino: 2, Nlink: 1, Rdev: 0, Mode: 0o100644, UID: 3, GID: 4, Size: 5, BlkSize: 4096, Blocks: 8,
	ATime: 100 * sec, MTime: 90 * sec, CTime: 95 * sec, BTime: 80 * sec, Inspected: 1000 * sec}

func fields(t *testing.T, s string) Fields {
	t.Helper()
	f, err := ParseFields(s)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestParseFields(t *testing.T) {
	for in, want := range map[string]string{
		"": "", " ": "", "uid,gid": "uid,gid", "gid, uid": "uid,gid", "*": "dev,ino,mode,uid,gid,rdev,size,mtime,ctime", "*,nlink,atime": "dev,ino,mode,nlink,uid,gid,rdev,size,atime,mtime,ctime",
		strings.Join(Names()[1:], ","): strings.Join(names, ","),
	} {
		if got := fields(t, in).String(); got != want {
			t.Errorf("%q: %s", in, got)
		}
	}
	for _, in := range []string{"inode", "uid,,gid", "uid,", "UID", "uid gid", "**", "\xff"} {
		if f, err := ParseFields(in); err == nil {
			t.Errorf("%q: %s", in, f)
		}
	}
}

func TestFields(t *testing.T) {
	tests := []struct {
		fields string
		change func(*Stat)
		want   bool
	}{
		{"", func(*Stat) {}, true},
		{"*", func(*Stat) {}, false},
		{"*", func(s *Stat) { s.ATime++ }, false},
		{"*", func(s *Stat) { s.Blocks, s.BlkSize = 0, 512 }, false},
		{"*", func(s *Stat) { s.Nlink++ }, false},
		{"*", func(s *Stat) { s.Inspected++ }, false},
		{"*", func(s *Stat) { s.CTime++ }, true}, // a nanosecond is enough
		{"*", func(s *Stat) { s.MTime++ }, true},
		{"*", func(s *Stat) { s.Size++ }, true},
		{"*", func(s *Stat) { s.Mode ^= 1 }, true},
		{"*", func(s *Stat) { s.Rdev++ }, true},
		{"nlink", func(s *Stat) { s.Nlink++ }, true},
		{"atime", func(s *Stat) { s.ATime++ }, true},
		{"blocks", func(s *Stat) { s.Blocks++ }, true},
		{"blksize", func(s *Stat) { s.BlkSize++ }, true},
		{"uid,gid", func(s *Stat) { s.Size, s.MTime, s.CTime = 9, 99*sec, 99*sec }, false},
		{"uid,gid", func(s *Stat) { s.GID++ }, true},
		{"uid", func(s *Stat) { s.GID++ }, false},
		// Another object, whatever the fields.
		{"uid,gid", func(s *Stat) { s.Ino++ }, true},
		{"uid,gid", func(s *Stat) { s.BTime++ }, true},
		{"uid,gid", func(s *Stat) { s.Mode = 0o120777 }, true},
	}
	for _, tt := range tests {
		table := New(fields(t, tt.fields), 0)
		if !table.Changed("a", base) {
			t.Errorf("%q: the first sight of a path does not pass", tt.fields)
		}
		table.Sent("a", base)
		now := base
		tt.change(&now)
		if got := table.Changed("a", now); got != tt.want {
			t.Errorf("%q, %+v: %v", tt.fields, now, got)
		}
	}
}

// A change that the clock cannot tell from the one before is not missed.
func TestSameTick(t *testing.T) {
	young := base
	young.Inspected = young.CTime + int64(signature.Tick)
	for text, want := range map[string]bool{"*": true, "mtime": true, "ctime": true, "uid,gid": false, "size": false} {
		table := New(fields(t, text), 0)
		table.Sent("a", young)
		later := young
		later.Inspected += 10 * sec
		if got := table.Changed("a", later); got != want {
			t.Errorf("%s: %v", text, got)
		}
		table.Sent("a", later)
		if table.Changed("a", later) {
			t.Errorf("%s: passes for ever", text)
		}
	}
	born := base
	born.Inspected = born.BTime + int64(signature.Tick)
	table := New(fields(t, "uid,gid"), 0)
	table.Sent("a", born)
	if !table.Changed("a", born) {
		t.Error("what was just made may have been made again")
	}
}

// What the handler failed on is not recorded, and what changed while it ran passes.
func TestOnlyWhatWasTaken(t *testing.T) {
	table := New(Significant, 0)
	changed := base
	changed.MTime++
	table.Sent("a", base)
	for range 2 {
		if !table.Changed("a", changed) {
			t.Error("to be asked records something")
		}
	}
}

func TestGone(t *testing.T) {
	table := New(fields(t, "uid,gid"), 0)
	for _, p := range []string{"", "d", "d/a", "d/a/b", "d.", "d0", "d\xff", "e"} {
		table.Sent(p, base)
	}
	table.Gone("d")
	for p, want := range map[string]bool{"": false, "d": true, "d/a": true, "d/a/b": true, "d.": false, "d0": false, "d\xff": false, "e": false} {
		if got := table.Changed(p, base); got != want {
			t.Errorf("%q: %v", p, got)
		}
	}
	table.Gone("")
	if table.Len() != 0 || table.size != 0 {
		t.Errorf("%d left, size %d", table.Len(), table.size)
	}
}

// Memory is bounded, and what is forgotten passes.
func TestBound(t *testing.T) {
	const limit = 100 * (overhead + 2)
	rapid.Check(t, func(t *rapid.T) {
		table := New(Significant, limit)
		taken := map[string]Stat{}
		for range rapid.IntRange(0, 400).Draw(t, "steps") {
			path := rapid.StringMatching("[a-z]/[a-z]{0,3}|[a-z]").Draw(t, "path")
			now := base
			now.Size = rapid.Int64Range(0, 3).Draw(t, "size")
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				table.Gone(path)
				for p := range taken {
					if p == path || strings.HasPrefix(p, path+"/") {
						delete(taken, p)
					}
				}
			case 1, 2, 3, 4, 5, 6:
				table.Sent(path, now)
				taken[path] = now
			default:
				if was, ok := taken[path]; !table.Changed(path, now) && (!ok || was != now) {
					t.Fatalf("%q was last taken as %+v (%v) and does not pass as %+v", path, was, ok, now)
				}
			}
			if total := table.Len() * overhead; total > limit+2*overhead {
				t.Fatalf("%d paths remembered", table.Len())
			}
		}
	})
	table := New(Significant, limit)
	table.Sent("hot", base)
	for i := range 10_000 {
		table.Sent(strings.Repeat("x", i%50)+"f", base)
		table.Sent("hot", base)
	}
	if table.Changed("hot", base) {
		t.Error("what is sent again and again is forgotten")
	}
}

func TestLook(t *testing.T) {
	dir := t.TempDir()
	root, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	name := "d/\xff\n"
	full := filepath.Join(dir, name)
	for _, err := range []error{os.Mkdir(filepath.Join(dir, "d"), 0o755), os.WriteFile(full, []byte("abc"), 0o640), os.Symlink("/etc", filepath.Join(dir, "l"))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	before := statOf(t, root, name)
	for !Significant.settled(&before) { // a tick long
		before = statOf(t, root, name)
	}
	if before.Size != 3 || signature.TypeOf(before.Mode) != signature.File || before.Mode&0o7777 != 0o640 || before.Inspected == 0 {
		t.Errorf("%+v", before)
	}
	if l := statOf(t, root, "l"); signature.TypeOf(l.Mode) != signature.Symlink {
		t.Errorf("%+v", l)
	}
	if r := statOf(t, root, ""); signature.TypeOf(r.Mode) != signature.Folder {
		t.Errorf("%+v", r)
	}
	if _, err := Inspect(root, "l/passwd"); !inspect.IsAbsent(err) {
		t.Errorf("through a symlink: %v", err)
	}
	if _, err := Inspect(root, "d/none"); !inspect.IsAbsent(err) {
		t.Errorf("nothing there: %v", err)
	}
	if _, err := Inspect(root, "../x"); err == nil {
		t.Error("out of the root")
	}

	// The same path, size, owner and mode, but made again: often the same inode.
	table := New(fields(t, "size,uid,gid,mode"), 0)
	table.Sent(name, before)
	if table.Changed(name, statOf(t, root, name)) {
		t.Error("nothing happened")
	}
	if err := os.Remove(full); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(full, []byte("xyz"), 0o640); err != nil {
		t.Fatal(err)
	}
	if now := statOf(t, root, name); now.BTime != 0 && !table.Changed(name, now) {
		t.Errorf("made again, and it does not pass: %+v, %+v", before, now)
	}
}

func statOf(t *testing.T, root *inspect.Root, path string) Stat {
	t.Helper()
	st, err := Inspect(root, path)
	if err != nil {
		t.Fatal(err)
	}
	return st
}
