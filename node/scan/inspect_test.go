package scan

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A big file is read by the goroutine that holds up no others, also where its stat
// is as it was but proves nothing yet. Its own time says nothing about when it was written.
func TestBigFiles(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "big")
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Truncate(name, bigFile), os.Chtimes(name, time.Time{}, time.Now().Add(time.Hour))); err != nil {
		t.Fatal(err)
	}
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	stat, err := r.Stat("big")
	if err != nil {
		t.Fatal(err)
	}
	young, old := stat, stat
	young.Inspected, old.Inspected = stat.CTime, stat.CTime+int64(time.Second)
	var changing time.Duration
	read := func(m signature.Stat, delay time.Duration) (replica.InspectResult, bool) {
		// The loop has ended, so no index knows the file under another name.
		tr := new(shelltest.Loop).Tree(&config.Tree{BigSize: bigFile, BigDelay: config.Duration(delay)})
		onDisk := signature.Signature{Type: signature.File, Size: bigFile}
		s, left := New(tr, nil, point.New(tr, nil, nil, nil), nil).inspectPath(context.Background(), r, replica.InspectTask{Path: "big", OnDisk: onDisk, Stat: m, Changing: changing}, pass{})
		return s, left.size == bigFile
	}
	if s, big := read(old, 0); big || !s.Found.Unchanged {
		t.Errorf("an old stat: %+v", s)
	}
	for _, m := range []signature.Stat{young, {}} {
		if s, big := read(m, 0); !big {
			t.Errorf("stat %+v: %+v", m, s)
		}
	}
	if s, _ := read(signature.Stat{}, time.Minute); s.Later <= 0 || s.Later > time.Minute || !s.Delayed {
		t.Errorf("written just now, inspected in %s", s.Later)
	}
	changing = time.Hour - time.Second
	if s, _ := read(signature.Stat{}, time.Hour); s.Later != time.Second {
		t.Errorf("its snapshot is due in a second, and it is inspected in %s", s.Later)
	}
	changing = 0
	for deadline := time.Now().Add(10 * time.Second); ; {
		if _, big := read(signature.Stat{}, 50*time.Millisecond); big {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("a file with a time to come is never inspected")
		}
	}
}

// A big file whose snapshot is due is read in place if it seems finished. This tree takes no snapshots, so any other waits.
func TestFinishedBigFileNeedsNoSnapshot(t *testing.T) {
	dir := t.TempDir()
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for _, name := range []string{"finished", "open", "missed"} {
		if err := os.WriteFile(dir+"/"+name, make([]byte, bigFile), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	open, err := os.OpenFile(dir+"/open", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	tr := new(shelltest.Loop).Tree(&config.Tree{BigSize: bigFile, BigDelay: config.Duration(time.Hour), ReceiveOnly: true})
	sc := New(tr, nil, point.New(tr, nil, nil, nil), nil)
	sc.Hot.of = map[signature.Path]hotFile{"missed": {since: time.Now(), hot: true}}
	time.Sleep(hotQuiet) // a ctime cannot be set
	// The second inspection of the missed file shows that the first has not forgotten it.
	for _, p := range []signature.Path{"finished", "open", "missed", "missed"} {
		s, _ := sc.inspectPath(t.Context(), r, replica.InspectTask{Path: p, Changing: time.Hour}, pass{large: true})
		if read := s.Later == 0 && s.Found.Stat.Settled(); read != (p == "finished") && (r.Leasable() || p != "open") {
			t.Errorf("%s: %+v", p, s)
		}
	}
}

// The hash under the former name is a false one here, which shows whether the file was read.
func TestFileInRenamedFolderIsReadOnlyIfChanged(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(dir+"/old", 0o700), os.WriteFile(dir+"/old/f", []byte("text"), 0o600)); err != nil {
		t.Fatal(err)
	}
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	r.AwaitSettled("old/f")
	was := r.Inspect(t.Context(), "old/f", signature.Signature{}, signature.Stat{})
	was.Sig.Hash = signature.HashOf([]byte("as recorded"))
	if err := errors.Join(was.Err, os.Rename(dir+"/old", dir+"/new")); err != nil {
		t.Fatal(err)
	}
	tr := new(shelltest.Loop).Tree(&config.Tree{BigSize: bigFile})
	found := func() signature.Signature {
		task := replica.InspectTask{Path: "new/f", Former: &replica.Former{OnDisk: was.Sig, Stat: was.Stat}}
		s, _ := New(tr, nil, point.New(tr, nil, nil, nil), nil).inspectPath(t.Context(), r, task, pass{})
		return s.Found.Sig
	}
	if got := found(); got != was.Sig {
		t.Errorf("unchanged, and found as %+v", got)
	}
	mtime := time.Unix(0, was.Sig.MTime)
	if err := errors.Join(os.WriteFile(dir+"/new/f", []byte("more"), 0o600), os.Chtimes(dir+"/new/f", mtime, mtime)); err != nil {
		t.Fatal(err)
	}
	if got := found(); got.Hash != signature.HashOf([]byte("more")) {
		t.Errorf("changed behind its size and time, and found as %+v", got)
	}
}

// A database empties its journal. If that was hot and has calmed down, it is read like any other file.
func TestHotFileThatIsEmpty(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/journal", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	tr := new(shelltest.Loop).Tree(&config.Tree{BigSize: bigFile})
	sc := New(tr, nil, point.New(tr, nil, nil, nil), nil)
	sc.Hot.of = map[signature.Path]hotFile{"journal": {hot: true}}
	s, left := sc.inspectPath(t.Context(), r, replica.InspectTask{Path: "journal", Quiet: true}, pass{})
	if left.size != 0 || s.Later != 0 || s.Found.Sig.Type != signature.File || s.Found.Sig.Hash != signature.EmptyHash {
		t.Errorf("%d bytes are left, and found is %+v", left.size, s)
	}
}

// Tasks that are inspected side by side must not depend on each other.
func TestUnorderedTasks(t *testing.T) {
	var tasks []replica.InspectTask
	for p := range strings.FieldsSeq("a/b/1 a/b/2 c/d/1 c/d e/f a c c/d c/d") { // deepest first, and then c/d is asked for twice more
		tasks = append(tasks, replica.InspectTask{Path: signature.Path(p)})
	}
	var groups []int
	for len(tasks) > 0 {
		n := len(unordered(tasks))
		groups, tasks = append(groups, n), tasks[n:]
	}
	if want := []int{3, 2, 2, 1, 1}; !slices.Equal(groups, want) {
		t.Errorf("groups of %v, want %v", groups, want)
	}
}

// An empty file is opened only for its sync.
func TestFileWithAWriteLeaseIsBusy(t *testing.T) {
	for _, content := range []string{"", "written by a client"} {
		dir := t.TempDir()
		f, err := os.Create(filepath.Join(dir, "file"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		_, err = f.WriteString(content)
		_, refused := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
		r, unopened := inspect.OpenRoot(dir, inspect.RootConfig{})
		if err := errors.Join(err, refused, unopened); err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		tr := new(shelltest.Loop).Tree(&config.Tree{BigSize: bigFile})
		sc := New(tr, nil, point.New(tr, nil, nil, nil), nil)
		results := make([]replica.InspectResult, 1)
		results[0], _ = sc.inspectPath(t.Context(), r, replica.InspectTask{Path: "file"}, pass{})
		if sc.makeDurable(r, results); results[0].Found.Err != nil || results[0].Later == 0 {
			t.Errorf("with %q: %+v", content, results[0])
		}
	}
}
