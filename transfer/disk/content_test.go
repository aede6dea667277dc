package disk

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

	"github.com/clsync/clsync/signature"
)

var gone = signature.Signature{Type: signature.Absent}

func TestMoveFrom(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		for _, deleteFirst := range []bool{false, true} {
			b.write("a", "content")
			l := b.inspectPath("a")
			move := Apply{Path: "b", Target: file("content"), Content: Content{MoveFrom: "a", Sig: l.Sig, Stat: l.Stat}}
			del := Apply{Path: "a", Target: gone, Expect: l.Sig, Stat: l.Stat}
			var r Applied
			if deleteFirst {
				out := b.apply(del, move)
				b.want(out[0], Done, del)
				b.want(out[1], Done, move)
				r = out[1]
			} else {
				out := b.apply(move, del)
				b.want(out[0], Done, move)
				b.want(out[1], Done, del)
				r = out[0]
			}
			if r.Found.Stat.Ino != l.Stat.Ino {
				t.Error("moved to another inode")
			}
			b.one(Done, Apply{Path: "b", Target: gone, Expect: r.Found.Sig, Stat: r.Found.Stat})
		}
		// The name is taken: the file goes back, as it was.
		b.write("a", "content")
		b.write("b", "taken")
		l := b.inspectPath("a")
		move := Apply{Path: "b", Target: file("content"), Content: Content{MoveFrom: "a", Sig: l.Sig, Stat: l.Stat}}
		b.one(Changed, move)
		if got := b.inspectPath("a"); got.Sig != l.Sig || got.Stat.Ino != l.Stat.Ino {
			t.Errorf("given back as %+v, was %+v", got, l)
		}
		// The source is not what it was.
		must(t, os.Remove(b.at("b")))
		b.write("a", "changed")
		r := b.one(Blocked, move)
		if !errors.Is(r.Err, ErrSource) || b.read("a") != "changed" {
			t.Errorf("%v, a: %s", r.Err, b.read("a"))
		}
		// Another name of the source is not changed with it.
		b.write("a", "content")
		must(t, os.Link(b.at("a"), b.at("a2")))
		l = b.inspectPath("a")
		move.Content.Sig, move.Content.Stat = l.Sig, l.Stat
		out := b.apply(move, Apply{Path: "a", Target: gone, Expect: l.Sig, Stat: l.Stat})
		b.want(out[0], Done, move)
		if got := b.inspectPath("a2"); out[1].Outcome != Done || got.Sig != l.Sig || got.Stat.Links != 1 {
			t.Errorf("%+v, a2: %+v", out[1], got)
		}
		b.clean()
	})
}

func TestCopyFrom(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.write("a", "content")
		b.one(Done, Apply{Path: "b", Target: file("content"), Content: Content{CopyFrom: "a"}})
		r := b.one(Blocked, Apply{Path: "c", Target: file("CONTENT"), Content: Content{CopyFrom: "a"}})
		if !errors.Is(r.Err, ErrSource) {
			t.Error(r.Err)
		}
		must(t, os.Symlink("a", b.at("l")))
		must(t, unix.Mkfifo(b.at("p"), 0o600))
		for _, p := range []signature.Path{"l", "p", "none", "../a"} {
			r := b.one(Blocked, Apply{Path: "c", Target: file("content"), Content: Content{CopyFrom: p}})
			if !errors.Is(r.Err, ErrSource) {
				t.Errorf("from %s: %v", p, r.Err)
			}
		}
		b.clean()
	})
}

func TestSparse(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		f, err := os.Create(b.at("a"))
		must(t, err)
		must(t, f.Truncate(20<<20))
		_, err = f.WriteAt([]byte("middle"), 10<<20)
		must(t, err)
		must(t, f.Close())
		l := b.inspectPath("a")
		b.one(Done, Apply{Path: "b", Target: l.Sig, Content: Content{CopyFrom: "a"}})
		var st unix.Stat_t
		must(t, unix.Stat(b.at("b"), &st))
		if st.Blocks*512 > 1<<20 {
			t.Errorf("a sparse file takes %d bytes", st.Blocks*512)
		}
	})
}

func TestHardLinks(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		group := []Apply{
			{Path: "a", Target: file("one"), Content: b.stage("x", "one")},
			{Path: "b", Target: file("one"), Content: Content{LinkTo: "a"}},
			{Path: "c", Target: file("one"), Content: Content{LinkTo: "b"}},
		}
		step := func(want uint32) {
			t.Helper()
			out := b.apply(group...)
			for i, r := range out {
				b.want(r, Done, group[i])
				if r.Found.Stat.Links != want || r.Found.Stat.Ino != out[0].Found.Stat.Ino {
					t.Fatalf("%s: %d links, inode %d", r.Path, r.Found.Stat.Links, r.Found.Stat.Ino)
				}
				group[i].Expect, group[i].Stat = r.Found.Sig, r.Found.Stat
			}
		}
		step(3)
		group[0].Target, group[0].Content = file("two"), b.stage("x", "two")
		group[1].Target, group[2].Target = file("two"), file("two")
		step(3)
		step0 := group[0].Stat.Ino
		// Metadata of a group: every name is in the batch, one inode is set.
		for i := range group {
			group[i].Target.Mode, group[i].Content = 0o4755, Content{}
		}
		step(3)
		if group[0].Stat.Ino != step0 {
			t.Error("other facts, other inode")
		}
		// Already linked as it should be.
		for i := range group[1:] {
			group[i+1].Content.LinkTo = "a"
		}
		step(3)
		for i := range group {
			group[i].Target, group[i].Content = gone, Content{}
		}
		for i, r := range b.apply(group...) {
			b.want(r, Done, group[i])
		}
		// The leader is not what the target says.
		b.write("a", "other")
		r := b.one(Blocked, Apply{Path: "b", Target: file("one"), Content: Content{LinkTo: "a"}})
		if !errors.Is(r.Err, ErrSource) {
			t.Error(r.Err)
		}
		// A leader that is applied, on a disk that does not keep all of it (seed 26639269).
		b.write("a", "one")
		onDisk := b.inspectPath("a")
		target := onDisk.Sig
		target.MTime += 7
		r = b.apply(Apply{Path: "b", Target: target, Content: Content{LinkTo: "a", Sig: onDisk.Sig, Stat: onDisk.Stat}})[0]
		if r.Outcome != Done || r.Found.Stat.Ino != onDisk.Stat.Ino || r.Found.Sig != onDisk.Sig {
			t.Errorf("%v %v: inode %d shows %v", r.Outcome, r.Err, r.Found.Stat.Ino, r.Found.Sig)
		}
		target.Mode ^= 0o111
		r = b.one(Blocked, Apply{Path: "c", Target: target, Content: Content{LinkTo: "a", Sig: onDisk.Sig, Stat: onDisk.Stat}})
		if !errors.Is(r.Err, ErrSource) {
			t.Error(r.Err)
		}
		b.clean()
	})
}

// A name that somebody has linked to another file of the same metadata and content is not
// changed in place: the file's other names would change with it.
func TestLinkedToItsEqual_I3(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.apply(Apply{Path: "a", Target: file("one"), Content: b.stage("x", "one")}, Apply{Path: "b", Target: file("one"), Content: b.stage("y", "one")})
		before, was := b.inspectPath("a"), b.inspectPath("b")
		must(t, os.Remove(b.at("b")))
		must(t, os.Link(b.at("a"), b.at("b")))
		target := was.Sig
		target.Mode = 0o600
		b.one(Changed, Apply{Path: "b", Target: target, Expect: was.Sig, Stat: was.Stat})
		if got := b.inspectPath("a"); got.Sig != before.Sig {
			t.Errorf("a shows %+v, was %+v", got.Sig, before.Sig)
		}
		linked := b.inspectPath("b")
		b.one(Done, Apply{Path: "b", Target: target, Expect: linked.Sig, Stat: linked.Stat}) // it is known now
	})
}

func TestMetadata(t *testing.T) {
	acl := "\x02\x00\x00\x00\x01\x00\x06\x00\xff\xff\xff\xff\x02\x00\x04\x00\x05\x00\x00\x00\x04\x00\x04\x00\xff\xff\xff\xff\x10\x00\x04\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"
	caps := "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	eachFS(t, func(t *testing.T, b *bench) {
		rich := file("one")
		rich.Mode = 0o6740 // the ACL's mask is the group's bits
		rich.Xattrs = signature.EncodeXattrs([]signature.Xattr{
			{Name: "security.capability", Value: caps}, {Name: "system.posix_acl_access", Value: acl},
			{Name: "trusted.t", Value: "\x00\xff"}, {Name: "user.u", Value: strings.Repeat("u", 500)},
		})
		acl2 := strings.Replace(acl, "\x01\x00\x06", "\x01\x00\x07", 1)
		rich.Xattrs = signature.Xattrs(strings.Replace(string(rich.Xattrs), acl, acl2, 1))
		r := b.one(Done, Apply{Path: "f", Target: rich, Content: b.stage("x", "one")})
		// Another owner drops setuid and the capabilities on the way; both are there after.
		for _, change := range []func(*signature.Signature){
			func(s *signature.Signature) { s.UID, s.GID = 77, 88 },
			func(s *signature.Signature) { s.Xattrs = ""; s.Mode = 0o4755 },
			func(s *signature.Signature) { s.UID = 0; s.MTime-- },
			func(s *signature.Signature) { *s = rich },
			func(s *signature.Signature) { s.MTime = -1_000_000_001 },
		} {
			a := Apply{Path: "f", Target: r.Found.Sig, Expect: r.Found.Sig, Stat: r.Found.Stat}
			change(&a.Target)
			ino := r.Found.Stat.Ino
			if r = b.one(Done, a); r.Found.Stat.Ino != ino {
				t.Error("other facts, other inode")
			}
		}
		r = b.one(Done, Apply{Path: "f", Target: func() signature.Signature { s := rich; n := file("two"); s.Size, s.Hash = n.Size, n.Hash; return s }(), Expect: r.Found.Sig, Stat: r.Found.Stat, Content: b.stage("x", "two")})
		// A symlink's and a device's metadata.
		for _, k := range []signature.Type{signature.Symlink, signature.BlockDevice, signature.Fifo, signature.Folder} {
			p := signature.Path(k.String())
			s := kind(k)
			r := b.one(Done, Apply{Path: p, Target: s})
			s.UID, s.GID, s.MTime = 1000, 1001, testTime-5
			s.Xattrs = signature.EncodeXattrs([]signature.Xattr{{Name: "trusted.k", Value: "v"}})
			if k == signature.Folder {
				s.Mode = 0o2775
			}
			ino := r.Found.Stat.Ino
			if r = b.one(Done, Apply{Path: p, Target: s, Expect: r.Found.Sig, Stat: r.Found.Stat}); r.Found.Stat.Ino != ino {
				t.Errorf("%s has another inode", k)
			}
		}
		// What is not replicated is refused, not written.
		bad := file("one")
		bad.Xattrs = signature.EncodeXattrs([]signature.Xattr{{Name: "security.ima", Value: "x"}})
		b.one(Blocked, Apply{Path: "g", Target: bad, Content: b.stage("x", "one")})
		b.clean()
	})
}

// TestAttributesWithoutRoom: a file is applied without the attributes for which its disk has no
// room, and an ACL among them leaves nobody more rights than he had.
func TestAttributesWithoutRoom(t *testing.T) {
	acl := []byte("\x02\x00\x00\x00\x01\x00\x06\x00\xff\xff\xff\xff")
	for id := range 600 { // users who may read and write
		acl = append(acl, 2, 0, 6, 0, byte(id), byte(id>>8), 1, 0)
	}
	acl = append(acl, "\x04\x00\x04\x00\xff\xff\xff\xff\x10\x00\x06\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"...)
	eachFS(t, func(t *testing.T, b *bench) {
		want := file("one")
		want.Mode = 0o660
		want.Xattrs = signature.EncodeXattrs([]signature.Xattr{
			{Name: "system.posix_acl_access", Value: string(acl)}, {Name: "trusted.t", Value: "kept"},
			{Name: "user.large", Value: strings.Repeat("u", 8000)},
		})
		a := Apply{Path: "f", Target: want, Content: b.stage("x", "one")}
		r := b.apply(a)[0]
		if r.Outcome != Done {
			t.Fatalf("%s: %v", r.Outcome, r.Err)
		}
		if r.Found.Sig.Xattrs == want.Xattrs { // xfs, btrfs
			return
		}
		onDisk := file("one")
		onDisk.Mode = 0o640
		onDisk.Xattrs = signature.EncodeXattrs([]signature.Xattr{{Name: "trusted.t", Value: "kept"}})
		if r.XattrsDropped == nil || r.Found.Sig != onDisk {
			t.Errorf("shows %o and %d bytes of attributes, unkept: %v", r.Found.Sig.Mode, len(r.Found.Sig.Xattrs), r.XattrsDropped)
		}
		// So does a second name of it.
		l := b.apply(Apply{Path: "g", Target: want, Content: Content{LinkTo: "f", Sig: r.Found.Sig, Stat: r.Found.Stat}})[0]
		if l.Outcome != Done || l.Found.Stat.Ino != r.Found.Stat.Ino || l.XattrsDropped == nil {
			t.Errorf("linked: %s, %v, unkept: %v", l.Outcome, l.Err, l.XattrsDropped)
		}
		b.clean()
	})
}

func TestFolderTimes(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		must(t, os.MkdirAll(b.at("old/sub"), 0o755))
		past := time.Unix(0, testTime-1000)
		for _, p := range []string{"old/sub", "old"} {
			must(t, os.Chtimes(b.at(p), past, past))
		}
		mtime := func(p string) time.Time { return time.Unix(0, b.inspectPath(p).Sig.MTime) }
		sub := kind(signature.Folder)
		as := []Apply{
			{Path: "new", Target: sub},
			{Path: "new/f", Target: file("one"), Content: b.stage("x", "one")},
			{Path: "new/d", Target: sub},
			{Path: "new/d/f", Target: file("")},
			{Path: "old/f", Target: file("")},
			{Path: "old/sub/f", Target: file("")},
		}
		out := b.apply(as...)
		for i, r := range out {
			b.want(r, Done, as[i])
		}
		for _, p := range []string{"old", "old/sub"} {
			if !mtime(p).Equal(past) {
				t.Errorf("%s: our hand moved its time to %v", p, mtime(p))
			}
		}
		// A folder whose own time changes in the batch, with its child.
		s := sub
		s.MTime = testTime + 7
		as = []Apply{
			{Path: "new/f", Target: gone, Expect: out[1].Found.Sig, Stat: out[1].Found.Stat},
			{Path: "new", Target: s, Expect: out[0].Found.Sig, Stat: out[0].Found.Stat},
		}
		for i, r := range b.apply(as...) {
			b.want(r, Done, as[i])
		}
		// A local user who comes in between is not painted over.
		failpoint = func(step string, p signature.Path) {
			if step == "create" && p == "old/h" {
				b.write("old/mine", "x")
			}
		}
		b.apply(Apply{Path: "old/g", Target: file("")}, Apply{Path: "old/h", Target: file("")}, Apply{Path: "old/i", Target: file("")})
		b.apply(Apply{Path: "old/sub/g", Target: file("")})
		if !mtime("old/sub").Equal(past) {
			t.Error("old/sub: our hand moved its time")
		}
		b.clean()
	})
}

func TestHostileNames(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		for _, n := range []string{"-rf", "a\nb", "\xff\xfe", "'\"$(x)`*?[", strings.Repeat("n", 255), ".clsync2", " ", "..."} {
			p := signature.Path(n)
			r := b.one(Done, Apply{Path: p, Target: file("one"), Content: b.stage("x", "one")})
			r = b.one(Done, Apply{Path: p, Target: file("two"), Expect: r.Found.Sig, Stat: r.Found.Stat, Content: b.stage("x", "two"), Keep: "case", Note: Note{Why: n}})
			c, err := b.tree.Conflict(r.Kept)
			must(t, err)
			if c.Path != p {
				t.Errorf("kept as %q, was %q", c.Path, p)
			}
			b.one(Done, Apply{Path: p, Target: gone, Expect: r.Found.Sig, Stat: r.Found.Stat})
		}
		b.clean()
	})
}

func TestLongPath(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		p := ""
		var as []Apply
		for len(p) < 3700 {
			p = filepath.Join(p, strings.Repeat("d", 250))
			as = append(as, Apply{Path: signature.Path(p), Target: kind(signature.Folder)})
		}
		p += "/" + strings.Repeat("f", 255)
		as = append(as, Apply{Path: signature.Path(p), Target: file("one"), Content: b.stage("x", "one")})
		if len(p) < 4000 {
			t.Fatalf("only %d bytes", len(p))
		}
		out := b.apply(as...)
		for i, r := range out {
			b.want(r, Done, as[i])
		}
		for i, a := range slices.Backward(as) { // children first
			a := Apply{Path: a.Path, Target: gone, Expect: out[i].Found.Sig, Stat: out[i].Found.Stat}
			b.one(Done, a)
		}
		// Staged as deep as it will stand.
		dir, err := b.tree.Batch("b1")
		must(t, err)
		fd, err := unix.Open(dir, unix.O_PATH, 0)
		must(t, err)
		elems := strings.Split(p, "/")
		for _, e := range elems[:len(elems)-1] {
			must(t, unix.Mkdirat(fd, e, 0o700))
			next, err := unix.Openat(fd, e, unix.O_PATH, 0)
			must(t, err)
			unix.Close(fd)
			fd = next
		}
		f, err := unix.Openat(fd, elems[len(elems)-1], unix.O_CREAT|unix.O_WRONLY, 0o600)
		must(t, err)
		unix.Close(f)
		unix.Close(fd)
		b.one(Done, Apply{Path: "f", Target: file(""), Content: b.collect(p)})
		must(t, b.tree.RemoveBatch("b1"))
		b.clean()
	})
}

func TestManyPaths(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.mode = SyncAuto
		var as []Apply
		as = append(as, Apply{Path: "d", Target: kind(signature.Folder)})
		for i := range 200 {
			n := string(rune('a'+i%26)) + strings.Repeat("x", i/26)
			as = append(as, Apply{Path: signature.Path("d/" + n), Target: file(n), Content: b.stage(n, n)})
		}
		out := b.apply(as...)
		for i, r := range out {
			b.want(r, Done, as[i])
		}
		done, cancel := context.WithCancel(context.Background())
		cancel()
		r, err := b.tree.Apply(done, []Apply{{Path: "late", Target: file("")}}, SyncAuto)
		must(t, err)
		if r[0].Outcome != Blocked || !errors.Is(r[0].Err, context.Canceled) {
			t.Errorf("after cancel: %+v", r[0])
		}
		b.clean()
	})
}

// A staged content outlives an apply that fails for another reason, and one that is
// gone is told apart, so that it is fetched again.
func TestStagedContentIsNotLost(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		target := file("content")
		target.Xattrs = signature.EncodeXattrs([]signature.Xattr{{Name: "security.selinux", Value: "not replicated here"}})
		staged := b.stage("x", "content")
		for range 2 {
			if r := b.one(Blocked, Apply{Path: "f", Target: target, Content: staged}); errors.Is(r.Err, ErrContent) {
				t.Fatal(r.Err)
			}
		}
		b.one(Done, Apply{Path: "f", Target: file("content"), Content: staged})
		for _, gone := range []Content{staged, {Batch: "b2", Staged: "x"}, {Batch: "b1", Staged: "d/x"}} {
			if r := b.one(Blocked, Apply{Path: "g", Target: file("content"), Content: gone}); !errors.Is(r.Err, ErrContent) {
				t.Error(r.Err)
			}
		}
		b.clean()
	})
}

// Metadata that can only partly be set is restored: a mixture is nobody's version.
func TestHalfAmendedIsSetBack(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.write("f", "content")
		before := b.inspectPath("f")
		target := before.Sig
		target.UID, target.Mode, target.MTime = 77, 0o600, testTime
		target.Xattrs = signature.EncodeXattrs([]signature.Xattr{
			{Name: "trusted.a", Value: "set"}, {Name: "trusted.b", Value: strings.Repeat("x", 65<<10)}, // no file system takes that
		})
		b.one(Blocked, Apply{Path: "f", Target: target, Expect: before.Sig, Stat: before.Stat})
		if got := b.inspectPath("f"); got.Sig != before.Sig {
			t.Errorf("shows %+v, was %+v", got.Sig, before.Sig)
		}
	})
}

// A content that could not be brought to the disk has to come again: the next sync of it
// would succeed, and it would be acknowledged and not be there.
func TestUnsyncedContentIsNotUsedAgain(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.write("f", "old")
		l := b.inspectPath("f")
		a := Apply{Path: "f", Target: file("new"), Expect: l.Sig, Stat: l.Stat, Content: b.stage("x", "new")}
		one, all := fsync, syncfs
		defer func() { fsync, syncfs = one, all }()
		fail := func(*os.File) error {
			fsync, syncfs = one, all
			return unix.EIO
		}
		fsync, syncfs = fail, fail
		if r := b.one(Blocked, a); !errors.Is(r.Err, unix.EIO) {
			t.Errorf("not the disk's error: %v", r.Err)
		}
		if got := b.read("f"); got != "old" {
			t.Errorf("f is %q", got)
		}
		if r := b.one(Blocked, a); !errors.Is(r.Err, ErrContent) {
			t.Errorf("applied from what was not synced: %v", r.Err)
		}
		a.Content = b.stage("x", "new")
		b.one(Done, a)
		b.clean()
	})
}
