package disk

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/clsync/clsync/signature"
)

func plantable(t testing.TB) *os.File {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Close() })
	return dir
}

func TestPlantedFilesAreNotRead(t *testing.T) {
	dir := plantable(t)
	huge := dir.Name() + "/huge"
	if err := errors.Join(os.WriteFile(huge, nil, 0o600), os.Truncate(huge, 1<<30), syscall.Mkfifo(dir.Name()+"/fifo", 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"huge", "fifo"} {
		if _, err := readFile(dir, name, maxManifest); !errors.Is(err, errNotOurs) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := readNote(dir, name); !errors.Is(err, errNotOurs) {
			t.Errorf("%s as a note: %v", name, err)
		}
	}
}

// FuzzPlanted reads the same bytes as each of the files of the private folder.
func FuzzPlanted(f *testing.F) {
	r := run{dir: plantable(f), items: []*item{{Apply: &Apply{Path: "a/b", Expect: signature.Signature{Type: signature.Absent}, Target: signature.Signature{Type: signature.Folder}}}}}
	file := filepath.Join(r.dir.Name(), manifest)
	err := errors.Join(r.writeManifest(), os.Link(file, filepath.Join(r.dir.Name(), metaName)), os.Link(file, filepath.Join(r.dir.Name(), newOnes)))
	seed, unread := os.ReadFile(file)
	planted, closed := os.OpenFile(file, os.O_WRONLY, 0)
	if err := errors.Join(err, unread, closed); err != nil {
		f.Fatal(err)
	}
	defer planted.Close()
	f.Add(seed)
	f.Add([]byte("12\n13\n"))
	f.Add([]byte(`{"path":"YQ==","signature":"kQE="}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, err := planted.WriteAt(b, 0)
		if err := errors.Join(err, planted.Truncate(int64(len(b))), readMeta(r.dir, new(Conflict))); err != nil {
			t.Fatal(err)
		}
		_, _ = readNewOnes(r.dir) // anything but a panic
		items, err := readManifest(r.dir)
		must(t, err)
		for _, a := range items {
			if _, err := signature.ParsePath(string(a.Path)); err != nil {
				t.Error(err)
			}
		}
	})
}
