package classic

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/sent"
)

// What the destination had before the first copy stays aside, however often its file is
// overwritten after that; and so does what somebody makes of our copy.
func TestKeepFirst(t *testing.T) {
	dir := t.TempDir()
	from, to, aside := filepath.Join(dir, "from"), filepath.Join(dir, "to"), filepath.Join(dir, "aside")
	var ours copies
	overwrite := func(run, text string) {
		t.Helper()
		began := time.Now()
		put(t, from, map[string]string{"d/f": text, "g": text})
		put(t, filepath.Join(aside, run), nil)
		out, err := exec.Command("rsync", "-a", "--modify-window=-1", "--backup", "--backup-dir="+filepath.Join(aside, run), from+"/", to).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if err := mergeAside(filepath.Join(aside, run), aside, &ours); err != nil {
			t.Fatal(err)
		}
		ours.record(from, to, aside, []handler.Change{{Path: "d", Folder: true}, {Path: "d/f"}, {Path: "g"}}, began)
	}
	put(t, to, map[string]string{"d/f": "own", "g": "own"})
	overwrite(".run-1", "first")
	overwrite(".run-2", "second")
	put(t, to, map[string]string{"d/f": "edited"})
	overwrite(".run-3", "third")
	overwrite(".run-4", "fourth")
	want := map[string]string{"d/f": "own", "g": "own", "d/f.run-3": "edited"}
	if got := files(t, aside); !maps.Equal(got, want) {
		t.Errorf("aside is %q", got)
	}
}

// What is found after a run is our copy only if nobody can have changed it since.
func TestWritten(t *testing.T) {
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")
	began := time.Now()
	old := began.Add(-time.Hour)
	for _, tt := range []struct {
		what          string
		source, there time.Time // when they were changed
		began         time.Time
		want          bool
	}{
		{"the same", old, old, began, true},
		{"the same in whole seconds", old.Truncate(time.Second).Add(5), old.Truncate(time.Second), began, true},
		{"the source has changed since", began.Add(time.Minute), old, began, true},
		{"so has the copy", began.Add(time.Minute), began.Add(time.Second), began, false},
		{"the copy alone", old, began.Add(time.Second), began, false},
		{"it was there before", began.Add(time.Minute), old, began.Add(time.Minute), false},
	} {
		put(t, dir, map[string]string{"from": "1", "to": "2"})
		if err := errors.Join(os.Chtimes(from, tt.source, tt.source), os.Chtimes(to, tt.there, tt.there)); err != nil {
			t.Fatal(err)
		}
		there, err := statPath(to)
		if err != nil {
			t.Fatal(err)
		}
		for _, born := range []int64{there.BTime, 0} { // 0: its file system does not tell
			there.BTime = born
			if got := isOurCopy(there, from, tt.began); got != tt.want {
				t.Errorf("%s, born %d: %v", tt.what, born, got)
			}
		}
	}
}

// Without birth times, a file edited in place is not our copy. A disk with whole seconds cannot show
// such an edit, and backups of a log would fill it.
func TestWrittenWithoutBirth(t *testing.T) {
	dir := t.TempDir()
	put(t, dir, map[string]string{"from": "longer"})
	began := time.Now().Truncate(time.Second).Add(-time.Minute + time.Second/2)
	for _, tt := range []struct {
		mtime, ctime time.Duration // since the run began
		want         bool
	}{
		{time.Millisecond, 2 * time.Millisecond, true},
		{2 * time.Millisecond, 2 * time.Millisecond, false},
		{-time.Second / 2, -time.Second / 2, true},
		{-time.Second, -time.Second + 1, false},
	} {
		there := sent.Stat{Mode: 0o100644, Size: 1, MTime: began.Add(tt.mtime).UnixNano(), CTime: began.Add(tt.ctime).UnixNano()}
		if got := isOurCopy(there, filepath.Join(dir, "from"), began); got != tt.want {
			t.Errorf("written after %v, changed after %v: %v", tt.mtime, tt.ctime, got)
		}
	}
}

// A folder that comes where a file is aside gets the run's name, at any depth, and what cannot
// be moved keeps nothing else back.
func TestKeepFirstFolderForFile(t *testing.T) {
	dir := t.TempDir()
	aside, run := filepath.Join(dir, "aside"), filepath.Join(dir, "aside", ".run-7")
	long := strings.Repeat("l", 255) // nothing can be added to it
	put(t, aside, map[string]string{"d/x": "file", "d/xd": "another", "x": "file", "x.run-7": "earlier", long: "file"})
	put(t, run, map[string]string{"d/x/f": "own", "x/f": "own", long + "/f": "stays", "y": "own", "z/f": "own"})
	if err := mergeAside(run, aside, new(copies)); err == nil {
		t.Error("nothing is said of what stays")
	}
	want := map[string]string{
		"d/x": "file", "d/xd": "another", "d/x.run-7/f": "own", "x": "file", "x.run-7": "earlier", "x.run-7-2/f": "own",
		long: "file", ".run-7/" + long + "/f": "stays", "y": "own", "z/f": "own",
	}
	if got := files(t, aside); !maps.Equal(got, want) {
		t.Errorf("aside is %q", got)
	}
}

// What a killed instance left of its runs joins the rest, the oldest first.
func TestKeepLeft(t *testing.T) {
	aside := t.TempDir()
	put(t, aside, map[string]string{".run-1/d/f": "later", ".run-2/d/f": "own", ".run-2/g": "own", "h": "own"})
	for run, at := range map[string]time.Time{".run-1": time.Unix(2, 0), ".run-2": time.Unix(1, 0)} {
		if err := os.Chtimes(filepath.Join(aside, run), at, at); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []bool{true, false} {
		if left, err := mergeLeftovers(aside, new(copies)); left != want || err != nil {
			t.Errorf("left: %v, %v", left, err)
		}
	}
	want := map[string]string{"d/f": "own", "d/f.run-1": "later", "g": "own", "h": "own"}
	if got := files(t, aside); !maps.Equal(got, want) {
		t.Errorf("aside is %q", got)
	}
}

// Runs that end at the same time keep all they overwrote.
func TestKeepFirstSideBySide(t *testing.T) {
	var ours copies
	for range 100 { // they meet in some
		aside := t.TempDir()
		var all sync.WaitGroup
		start := make(chan struct{})
		for _, run := range []string{".run-1", ".run-2"} {
			put(t, filepath.Join(aside, run), map[string]string{"d/" + run: "own", "e/" + run: "own", "f": "own", "g": "own"})
			all.Go(func() {
				<-start
				if err := mergeAside(filepath.Join(aside, run), aside, &ours); err != nil {
					t.Error(err)
				}
			})
		}
		close(start)
		all.Wait()
		if got := files(t, aside); len(got) != 8 {
			t.Fatalf("aside is %q", got)
		}
	}
}

// put writes files, by path and content.
func put(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for p, content := range files {
		p = filepath.Join(dir, p)
		if err := errors.Join(os.MkdirAll(filepath.Dir(p), 0o700), os.WriteFile(p, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// files returns what put wrote.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(p string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(filepath.Join(dir, p))
		out[p] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestAsideFollowsNoLink(t *testing.T) {
	top, outside := t.TempDir(), t.TempDir()
	victim := filepath.Join(outside, "aside", asideRun+"1", "victim")
	if err := errors.Join(os.MkdirAll(victim, 0o700), os.Symlink(outside, filepath.Join(top, ".clsync"))); err != nil {
		t.Fatal(err)
	}
	_, refused := mergeLeftovers(filepath.Join(top, asideDir), new(copies))
	if _, err := os.Stat(victim); err != nil || refused == nil {
		t.Errorf("outside: %v; keepLeft: %v", err, refused)
	}
}
