package disk

import (
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// written stages a content as the inline lane does.
func (b *bench) written(name, content string, likely signature.Metadata) Content {
	b.t.Helper()
	staged := b.tree.Staging()
	defer staged.Close()
	m, err := staged.Write("b1", signature.Path(name), []byte(content), likely)
	must(b.t, err)
	return Content{Batch: "b1", Staged: name, Stat: m}
}

var userXattr = signature.EncodeXattrs([]signature.Xattr{{Name: "user.a", Value: "b"}})

// A batch that is prepared in parts has each file staged with the right metadata, with one wrong part of it, or not at all.
func TestLargeBatch(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		wrongs := []func(*signature.Metadata){
			nil,
			func(*signature.Metadata) {},
			func(m *signature.Metadata) { m.Mode = 0o777 },
			func(m *signature.Metadata) { m.MTime = 1 },
			func(m *signature.Metadata) { m.UID++ },
			func(m *signature.Metadata) { m.GID++ },
		}
		var batch []Apply
		for i := range 2*minPart + 1 {
			name := strconv.Itoa(i)
			a := Apply{Path: signature.Path(name), Target: file(name), Content: Content{Batch: "b1", Staged: name}}
			if wrong, likely := wrongs[i%len(wrongs)], a.Target.Metadata; wrong != nil {
				wrong(&likely)
				a.Content = b.written(name, name, likely)
			}
			batch = append(batch, a)
		}
		for i, r := range b.apply(batch...) {
			if wrongs[i%len(wrongs)] == nil {
				b.want(r, Blocked, batch[i])
			} else {
				b.want(r, Done, batch[i])
			}
		}
		b.clean()
	})
}

// The stat of a staged file spares reading its attributes only while it proves that there are none, and none are wanted.
func TestAttributesOfAWrittenFile(t *testing.T) {
	b := newBench(t, t.TempDir(), SyncWhole)
	plain := file("text")
	plain.UID, plain.GID = uint32(os.Getuid()), uint32(os.Getgid())
	rich := plain
	rich.Xattrs = userXattr
	b.one(Done, Apply{Path: "wanted", Target: rich, Content: b.written("wanted", "text", plain.Metadata)})

	later := b.written("later", "text", plain.Metadata)
	if later.Stat == (signature.Stat{}) {
		t.Fatal("no stat for a file without attributes")
	}
	b.tree.root.AwaitSettled(signature.Path(stagedAt("later")))
	must(t, unix.Setxattr(b.at(stagedAt("later")), "user.a", []byte("b"), 0))
	b.one(Done, Apply{Path: "later", Target: plain, Content: later})

	// user::rwx, user:7:rwx, group::---, mask::rwx, other::---
	acl := "\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x02\x00\x07\x00\x07\x00\x00\x00\x04\x00\x00\x00\xff\xff\xff\xff" +
		"\x10\x00\x07\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"
	must(t, unix.Setxattr(b.at(".clsync/staging/b1"+contentsSuffix), "system.posix_acl_default", []byte(acl), 0))
	b.one(Done, Apply{Path: "inherited", Target: plain, Content: b.written("inherited", "text", plain.Metadata)})

	for p, want := range map[signature.Path]signature.Signature{"wanted": rich, "later": plain, "inherited": plain} {
		if l := b.tree.root.Inspect(t.Context(), p, signature.Signature{}, signature.Stat{}); l.Sig != want {
			t.Errorf("%s is %+v, %v", p, l.Sig, l.Err)
		}
	}
}

// Until its apply a file must stay readable and writable, and carry no rights.
func TestStagedMetadata(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		b.written("f", "text", signature.Metadata{Mode: 0o6073, UID: 7, GID: 8, MTime: testTime})
		var st unix.Stat_t
		must(t, unix.Stat(b.at(stagedAt("f")), &st))
		if st.Mode&0o7777 != 0o673 || st.Uid != 7 || st.Gid != 8 || st.Mtim.Nano() != testTime {
			t.Errorf("%+v", st)
		}
	})
}

// Without privileges, only a writable file takes attributes.
func TestReadOnlyFileGetsItsAttributes(t *testing.T) {
	onEach(t, false, func(t *testing.T, b *bench) {
		a := Apply{Path: "f", Target: file("text")}
		a.Target.UID, a.Target.GID, a.Target.Mode, a.Target.Xattrs = 0, 0, 0o444, userXattr
		a.Content = b.written("f", "text", a.Target.Metadata)
		withoutCaps(t, func() {
			if r := b.apply(a)[0]; r.Err != nil {
				t.Error(r.Err)
			}
		}, unix.CAP_DAC_OVERRIDE)
	})
}

// A later run of rsync cannot change what was verified, and a batch that is kept keeps that.
func TestContentsAreBeyondTheFolderOfRsync(t *testing.T) {
	b := newBench(t, t.TempDir(), SyncAuto)
	target := file("text")
	target.UID, target.GID = uint32(os.Getuid()), uint32(os.Getgid())
	contents := []Content{b.stage("pushed", "text"), b.written("inline", "text", target.Metadata)}
	dir, err := b.tree.Batch("b1")
	must(t, err)
	for _, c := range contents {
		must(t, os.WriteFile(dir+"/"+c.Staged, []byte("junk"), 0o600))
	}
	must(t, b.tree.Sweep(func(id string) bool { return id == "b1" }))
	for _, c := range contents {
		b.one(Done, Apply{Path: signature.Path(c.Staged), Target: target, Content: c})
		if got := b.read(c.Staged); got != "text" {
			t.Errorf("%s has %q", c.Staged, got)
		}
	}
}

func TestIsScratch(t *testing.T) {
	for folder, want := range map[string]bool{
		".clsync/staging/7.contents": true,
		".clsync/staging/7/var/log":  true,
		".clsync/grace/run":          true,
		".clsync/grace/run/3":        false, // a new folder on its way into the tree
		".clsync/conflicts/case":     false,
		".clsync":                    false,
		"a/.clsync/staging/7":        false,
		"":                           false,
	} {
		if got := IsScratch(folder); got != want {
			t.Errorf("IsScratch(%q) = %v", folder, got)
		}
	}
}
