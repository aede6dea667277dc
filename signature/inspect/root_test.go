package inspect

import (
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

func openTestRoot(t *testing.T) (*Root, string) {
	t.Helper()
	dir := t.TempDir()
	r, err := OpenRoot(dir, RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r, dir
}

func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: devices, mounts, trusted attributes")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestInspectTypes(t *testing.T) {
	needRoot(t)
	r, dir := openTestRoot(t)
	ctx := context.Background()
	at := func(n string) string { return filepath.Join(dir, n) }
	must(t, os.WriteFile(at("file"), []byte("hello"), 0o600))
	must(t, unix.Chmod(at("file"), 0o4751))
	must(t, unix.Setxattr(at("file"), "trusted.a", []byte("1"), 0))
	must(t, os.Mkdir(at("folder"), 0o750))
	must(t, os.Symlink("../../outside", at("link")))
	must(t, unix.Lsetxattr(at("link"), "trusted.l", []byte("2"), 0))
	must(t, unix.Mknod(at("fifo"), unix.S_IFIFO|0o644, 0))
	must(t, unix.Mknod(at("sock"), unix.S_IFSOCK|0o644, 0))
	must(t, unix.Mknod(at("char"), unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))))
	must(t, unix.Mknod(at("whiteout"), unix.S_IFCHR, 0))
	must(t, unix.Mknod(at("block"), unix.S_IFBLK|0o600, int(unix.Mkdev(7, 300))))

	want := map[string]signature.Signature{
		"file":      {Type: signature.File, Metadata: signature.Metadata{Mode: 0o4751, Xattrs: signature.EncodeXattrs([]signature.Xattr{{Name: "trusted.a", Value: "1"}})}, Size: 5, Hash: signature.Hash{Algorithm: signature.SHA256, Sum: sha256.Sum256([]byte("hello"))}},
		"folder":    {Type: signature.Folder, Metadata: signature.Metadata{Mode: 0o750}},
		"link":      {Type: signature.Symlink, Metadata: signature.Metadata{Xattrs: signature.EncodeXattrs([]signature.Xattr{{Name: "trusted.l", Value: "2"}})}, Target: "../../outside"},
		"fifo":      {Type: signature.Fifo, Metadata: signature.Metadata{Mode: 0o644}},
		"sock":      {Type: signature.Socket, Metadata: signature.Metadata{Mode: 0o644}},
		"char":      {Type: signature.CharDevice, Metadata: signature.Metadata{Mode: 0o600}, Rdev: unix.Mkdev(1, 3)},
		"whiteout":  {Type: signature.CharDevice},
		"block":     {Type: signature.BlockDevice, Metadata: signature.Metadata{Mode: 0o600}, Rdev: unix.Mkdev(7, 300)},
		"nothing":   {Type: signature.Absent},
		"file/x":    {Type: signature.Absent},
		"link/x":    {Type: signature.Absent},
		"missing/x": {Type: signature.Absent},
	}
	for _, n := range []string{"fifo", "sock"} { // whatever the umask
		must(t, os.Chmod(at(n), 0o644))
	}
	mtime := time.Unix(1234567890, 987654321)
	for n := range want {
		if want[n].Exists() {
			ts := unix.NsecToTimespec(mtime.UnixNano())
			must(t, unix.UtimesNanoAt(unix.AT_FDCWD, at(n), []unix.Timespec{ts, ts}, unix.AT_SYMLINK_NOFOLLOW))
			w := want[n]
			w.MTime = mtime.UnixNano()
			want[n] = w
		}
	}
	for n, w := range want {
		l := r.Inspect(ctx, signature.Path(n), signature.Signature{}, signature.Stat{})
		if l.Err != nil || l.Sig != w {
			t.Errorf("look at %s: %+v, %v; want %+v", n, l.Sig, l.Err, w)
		}
		if (l.Stat == signature.Stat{}) == w.Exists() {
			t.Errorf("look at %s: mark %+v", n, l.Stat)
		}
	}
}

// knowing says that a file has a certain content as long as it has that stat.
func knowing(m signature.Stat) func(signature.Stat) Known {
	return func(fresh signature.Stat) Known {
		if fresh.Same(m) {
			return Known{Hash: signature.Hash{Algorithm: signature.SHA256, Sum: [32]byte{1}}}
		}
		return Known{}
	}
}

func TestInspectUnchanged(t *testing.T) {
	r, dir := openTestRoot(t)
	ctx := context.Background()
	name := filepath.Join(dir, "f")
	must(t, os.WriteFile(name, []byte("one"), 0o600))
	first := r.Inspect(ctx, "f", signature.Signature{}, signature.Stat{})
	must(t, first.Err)
	young := first.Stat
	young.Inspected = young.CTime
	if l := r.Inspect(ctx, "f", first.Sig, young); l.Unchanged || l.Sig != first.Sig {
		t.Errorf("a young mark was believed: %+v", l)
	}
	old := first.Stat
	old.Inspected = old.CTime + int64(time.Second)
	if l := r.Inspect(ctx, "f", first.Sig, old); !l.Unchanged || l.Sig != (signature.Signature{}) || !l.Stat.Same(old) {
		t.Errorf("a settled mark was not believed: %+v", l)
	}
	if l := r.Inspect(ctx, "f", signature.Signature{}, old); l.Unchanged {
		t.Error("unchanged since nothing was shown")
	}
	// Same size, and the old mtime put back: only ctime and the content tell.
	mtime := time.Unix(0, first.Sig.MTime)
	must(t, os.WriteFile(name, []byte("two"), 0o600))
	must(t, os.Chtimes(name, mtime, mtime))
	if l := r.Inspect(ctx, "f", first.Sig, old); l.Unchanged || l.Sig.Hash == first.Sig.Hash {
		t.Errorf("a change with mtime put back was missed: %+v", l)
	}
	if l := r.InspectKnowing(ctx, "f", knowing(old)); l.Sig.Hash.Sum != sha256.Sum256([]byte("two")) {
		t.Errorf("a known hash was taken for another content: %+v", l)
	}
	now := r.Inspect(ctx, "f", signature.Signature{}, signature.Stat{})
	if l := r.InspectKnowing(ctx, "f", knowing(now.Stat)); l.Sig.Hash.Sum != [32]byte{1} {
		t.Errorf("a known hash was not taken: %+v", l)
	}
	done, cancel := context.WithCancel(ctx)
	cancel()
	if l := r.Inspect(done, "f", signature.Signature{}, signature.Stat{}); !errors.Is(l.Err, context.Canceled) || l.Sig.Type != signature.Unknown {
		t.Errorf("look after cancel: %+v", l)
	}
}

func TestInspectChanging(t *testing.T) {
	r, dir := openTestRoot(t)
	name := filepath.Join(dir, "f")
	must(t, os.WriteFile(name, []byte("one"), 0o600))
	calls := 0
	l := r.inspect(context.Background(), "f", r.hashFile, func(signature.Stat) (Known, bool) {
		calls++
		must(t, os.WriteFile(name, []byte("longer"), 0o600))
		return Known{}, false
	})
	if calls != 1 || !errors.Is(l.Err, ErrChanging) || l.Sig.Type != signature.Unknown {
		t.Errorf("written to during the look: %+v", l)
	}
	l = r.inspect(context.Background(), "f", r.hashFile, func(signature.Stat) (Known, bool) {
		must(t, os.WriteFile(name+".new", []byte("other"), 0o600))
		must(t, os.Rename(name+".new", name))
		return Known{}, false
	})
	if !errors.Is(l.Err, ErrChanging) {
		t.Errorf("replaced during the look: %+v", l)
	}
}

func TestInspectExtremes(t *testing.T) {
	r, dir := openTestRoot(t)
	ctx := context.Background()
	// 255-byte names down to a path of more than 4000 bytes; made step by step,
	// since no absolute path that long can be opened.
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY, 0)
	must(t, err)
	name := strings.Repeat("\xff", 255)
	p := ""
	for range 15 {
		must(t, unix.Mkdirat(fd, name, 0o755))
		next, err := unix.Openat(fd, name, unix.O_PATH|unix.O_DIRECTORY, 0)
		must(t, err)
		unix.Close(fd)
		fd = next
		p += name + "/"
	}
	last := strings.Repeat("n", 4095-len(p))
	f, err := unix.Openat(fd, last, unix.O_CREAT|unix.O_WRONLY, 0o600)
	must(t, err)
	unix.Close(f)
	unix.Close(fd)
	long, err := signature.ParsePath(p + last)
	must(t, err)
	if l := r.Inspect(ctx, long, signature.Signature{}, signature.Stat{}); l.Err != nil || l.Sig.Type != signature.File || l.Sig.Hash != signature.EmptyHash {
		t.Errorf("path of %d bytes: %+v", len(long), l)
	}
	seen := 0
	must(t, r.Walk(ctx, "", func(e Entry) error {
		if e.Err == nil {
			seen++
		}
		return nil
	}))
	if seen != 16 {
		t.Errorf("walk named %d of 16", seen)
	}
	must(t, os.WriteFile(filepath.Join(dir, "old"), nil, 0o600))
	for _, ns := range []int64{-1, -1_500_000_000, 1<<32*1e9 + 1} {
		ts := unix.NsecToTimespec(ns)
		must(t, unix.UtimesNanoAt(unix.AT_FDCWD, filepath.Join(dir, "old"), []unix.Timespec{ts, ts}, 0))
		if l := r.Inspect(ctx, "old", signature.Signature{}, signature.Stat{}); l.Sig.MTime != ns {
			t.Errorf("mtime %d is read as %d", ns, l.Sig.MTime)
		}
	}
}

func TestOpenBeneathRefuses(t *testing.T) {
	needRoot(t)
	r, dir := openTestRoot(t)
	outside := t.TempDir()
	must(t, os.WriteFile(filepath.Join(outside, "secret"), []byte("s"), 0o600))
	must(t, os.Symlink(outside, filepath.Join(dir, "out")))
	must(t, os.Symlink("secret", filepath.Join(dir, "last")))
	must(t, unix.Mknod(filepath.Join(dir, "fifo"), unix.S_IFIFO|0o644, 0))
	must(t, unix.Mknod(filepath.Join(dir, "dev"), unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))))
	for p, want := range map[signature.Path]error{"out/secret": unix.ELOOP, "last": ErrKind, "fifo": ErrKind, "dev": ErrKind, "../x": signature.ErrMount} {
		f, err := r.OpenBeneath(p, unix.O_RDONLY)
		if !errors.Is(err, want) {
			t.Errorf("open %s: %v, want %v", p, err, want)
		}
		if err == nil {
			f.Close()
		}
	}
}

func TestMountBeneath(t *testing.T) {
	needRoot(t)
	r, dir := openTestRoot(t)
	ctx := context.Background()
	must(t, os.MkdirAll(filepath.Join(dir, "a/mnt/sub"), 0o755))
	must(t, os.Mkdir(filepath.Join(dir, "b"), 0o755))
	// A bind mount of the same file system: the device number does not tell.
	if err := unix.Mount(filepath.Join(dir, "b"), filepath.Join(dir, "a/mnt"), "", unix.MS_BIND, ""); err != nil {
		t.Skipf("needs to mount: %v", err)
	}
	defer unix.Unmount(filepath.Join(dir, "a/mnt"), unix.MNT_DETACH)
	for _, p := range []signature.Path{"a/mnt", "a/mnt/sub", "a/mnt/none"} {
		if l := r.Inspect(ctx, p, signature.Signature{}, signature.Stat{}); !errors.Is(l.Err, signature.ErrMount) || l.Sig.Type != signature.Unknown {
			t.Errorf("look at %s: %+v", p, l)
		}
	}
	got := walked(t, r, "")
	if want := []string{"a", "a/mnt!", "b"}; !slices.Equal(got, want) {
		t.Errorf("walk named %q, want %q", got, want)
	}
}

func walked(t *testing.T, r *Root, from signature.Path) (names []string) {
	t.Helper()
	must(t, r.Walk(context.Background(), from, func(e Entry) error {
		n := string(e.Path)
		if e.Err != nil {
			n += "!"
		}
		names = append(names, n)
		if e.Path.Base() == "skipped" {
			return fs.SkipDir
		}
		return nil
	}))
	return names
}

func TestWalkOrder(t *testing.T) {
	r, dir := openTestRoot(t)
	for _, d := range []string{"a/x", "a.b", "a-c/skipped/deep", signature.Private + "/staging", "z/" + signature.Private} {
		must(t, os.MkdirAll(filepath.Join(dir, d), 0o755))
	}
	must(t, os.WriteFile(filepath.Join(dir, "a/x/1"), nil, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "a/y"), nil, 0o600))
	must(t, os.Symlink("a", filepath.Join(dir, "l")))
	got := walked(t, r, "")
	// Component by component, not byte by byte: a comes before a-c and all of it.
	want := []string{"a", "a/x", "a/x/1", "a/y", "a-c", "a-c/skipped", "a.b", "l", "z", "z/.clsync"}
	if !slices.Equal(got, want) {
		t.Errorf("walk named %q, want %q", got, want)
	}
	if got := walked(t, r, "a/x"); !slices.Equal(got, []string{"a/x", "a/x/1"}) {
		t.Errorf("walk from a/x named %q", got)
	}
	if got := walked(t, r, "none/x"); got != nil {
		t.Errorf("walk from nothing named %q", got)
	}
	// A folder that goes while the walk is below it takes nothing along.
	got = nil
	must(t, r.Walk(context.Background(), "", func(e Entry) error {
		got = append(got, string(e.Path))
		if e.Path == "a/x/1" {
			return os.RemoveAll(filepath.Join(dir, "a"))
		}
		return nil
	}))
	if slices.Contains(got, "a/y") || !slices.Contains(got, "z") {
		t.Errorf("walk over a vanished folder named %q", got)
	}
}

func TestXattrsRoundTrip(t *testing.T) {
	needRoot(t)
	r, dir := openTestRoot(t)
	must(t, os.WriteFile(filepath.Join(dir, "f"), nil, 0o600))
	pin, err := r.OpenBeneath("f", unix.O_PATH)
	must(t, err)
	defer pin.Close()
	acl := "\x02\x00\x00\x00\x01\x00\x06\x00\xff\xff\xff\xff\x02\x00\x04\x00\x05\x00\x00\x00\x04\x00\x04\x00\xff\xff\xff\xff\x10\x00\x04\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"
	caps := "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	first := signature.EncodeXattrs([]signature.Xattr{{Name: "trusted.x", Value: strings.Repeat("v", 3000)}, {Name: "system.posix_acl_access", Value: acl}, {Name: "security.capability", Value: caps}})
	second := signature.EncodeXattrs([]signature.Xattr{{Name: "trusted.x", Value: ""}, {Name: "trusted.y", Value: "\x00\xff"}})
	for _, want := range []signature.Xattrs{first, second, ""} {
		must(t, r.SetXattrs(pin, want))
		if got, err := r.Xattrs(pin); err != nil || got != want {
			t.Errorf("attributes %q, %v; want %q", got, err, want)
		}
	}
	for _, n := range []string{"security.ima", "security.evm", "security.selinux", "system.nfs4_acl"} {
		if err := r.SetXattrs(pin, signature.EncodeXattrs([]signature.Xattr{{Name: n, Value: "x"}})); !errors.Is(err, signature.ErrXattrs) {
			t.Errorf("%s was taken: %v", n, err)
		}
	}
}

func TestIdentity(t *testing.T) {
	needRoot(t)
	r, dir := openTestRoot(t)
	bare, err := r.Identity()
	must(t, err)
	must(t, r.StillThere(bare))
	must(t, r.WriteMarker("tree-1"))
	if err := r.StillThere(bare); !errors.Is(err, ErrRootChanged) {
		t.Errorf("another marker: %v", err)
	}
	id, err := r.Identity()
	must(t, err)
	if !id.Marked || id.Marker != "tree-1" {
		t.Errorf("identity %v", id)
	}
	must(t, r.StillThere(id))
	must(t, os.Rename(dir, dir+".away"))
	if err := r.StillThere(id); !errors.Is(err, ErrRootChanged) {
		t.Errorf("root renamed away: %v", err)
	}
	must(t, os.Mkdir(dir, 0o755))
	if err := r.StillThere(id); !errors.Is(err, ErrRootChanged) {
		t.Errorf("another folder: %v", err)
	}
	must(t, os.Remove(dir))
	must(t, os.Rename(dir+".away", dir))
	must(t, r.StillThere(id))
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		t.Skipf("needs to mount: %v", err)
	}
	err = r.StillThere(id)
	must(t, unix.Unmount(dir, 0))
	if !errors.Is(err, ErrRootChanged) {
		t.Errorf("same folder by another mount: %v", err)
	}
	must(t, r.StillThere(id))
}

func TestPrivateFolder(t *testing.T) {
	needRoot(t)
	for name, spoil := range map[string]func(string) error{
		"open to others": func(p string) error { return errors.Join(os.Mkdir(p, 0o700), os.Chmod(p, 0o755)) },
		"foreign":        func(p string) error { return errors.Join(os.Mkdir(p, 0o700), os.Chown(p, 4711, 0)) },
		"file":           func(p string) error { return os.WriteFile(p, nil, 0o600) },
		"link":           func(p string) error { return errors.Join(os.Mkdir(p+"2", 0o700), os.Symlink(p+"2", p)) },
	} {
		r, dir := openTestRoot(t)
		must(t, spoil(filepath.Join(dir, signature.Private)))
		if f, err := r.OpenPrivate(); !errors.Is(err, ErrPrivate) {
			t.Errorf("%s: %v", name, err)
			f.Close()
		}
	}
	r, dir := openTestRoot(t)
	must(t, os.Chmod(dir, os.ModeSetgid|0o777))
	f, err := r.OpenPrivate()
	must(t, err)
	f.Close()
	f, err = r.OpenPrivate()
	must(t, err)
	f.Close()
}

func TestReadingEndsAtAWrite(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	before, err := Fstat(f)
	if err := errors.Join(err, f.Truncate(4*chunk)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := new(Root).HashContent(context.Background(), unchanged{int(f.Fd()), before, isUnwritten, f}, 0); !errors.Is(err, ErrChanging) {
		t.Error(err)
	}
}

// Each of these would take hours to hash.
func TestReadingEndsWhenTheFileLeaves(t *testing.T) {
	for name, leave := range map[string]func(string) error{
		"deleted": os.Remove,
		"renamed": func(name string) error { return os.Rename(name, name+".old") },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			must(t, errors.Join(os.WriteFile(dir+"/vast", nil, 0o600), os.Truncate(dir+"/vast", 1<<40)))
			r, err := OpenRoot(dir, RootConfig{})
			must(t, err)
			defer r.Close()
			r.AwaitSettled("vast")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			defer time.AfterFunc(50*time.Millisecond, func() { _ = leave(dir + "/vast") }).Stop()
			if l := r.Inspect(ctx, "vast", signature.Signature{}, signature.Stat{}); !errors.Is(l.Err, ErrChanging) && l.Sig.Type != signature.Absent {
				t.Errorf("found %+v", l)
			}
		})
	}
}
