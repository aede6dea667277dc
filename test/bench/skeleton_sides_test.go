package bench

import (
	"cmp"
	"encoding/gob"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A skeletonChange is what the first side of a skeleton tells the second about a path.
type skeletonChange struct {
	Path    signature.Path
	Version signature.Version
	Content []byte
	From    signature.Path // its name before a rename
}

// A batch of the skeleton is sent when it has so many paths or bytes.
const skeletonPaths, skeletonBytes = 1024, 4 << 20

// A skeletonSide works in its tree, and has the socket as its standard input.
type skeletonSide struct {
	index *index.Store
	dot   signature.Dot
	out   *gob.Encoder
	batch []skeletonChange
	bytes int
}

func runSkeleton(dir string) error {
	ix, err := index.Open(filepath.Join(dir, "index"), index.Proof{})
	if err = cmp.Or(err, os.Chdir(filepath.Join(dir, "tree"))); err != nil {
		return err
	}
	s := &skeletonSide{index: ix, out: gob.NewEncoder(os.Stdin)}
	s.dot.Actor = signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}
	if filepath.Base(dir) == "a" {
		return s.watch(filepath.Join(dir, "tree"))
	}
	for in := gob.NewDecoder(os.Stdin); ; {
		var batch []skeletonChange
		if err := in.Decode(&batch); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := s.apply(batch); err != nil {
			return err
		}
	}
}

func (s *skeletonSide) watch(tree string) error {
	w, err := newWatcher(tree)
	for paths := []string{"."}; err == nil; paths, err = w.drain() {
		var absent []signature.Path
		for _, p := range paths {
			if err := s.inspect(signature.Path(p)); errors.Is(err, fs.ErrNotExist) {
				absent = append(absent, signature.Path(p))
				s.index.Ascend(signature.Path(p), func(r signature.Record) bool {
					absent = append(absent, r.Path)
					return true
				})
			} else if err != nil {
				return err
			}
		}
		for _, p := range slices.Backward(absent) {
			err = cmp.Or(err, s.add(skeletonChange{Path: p}, signature.Signature{Type: signature.Absent}, unix.Stat_t{}))
		}
		if err = cmp.Or(err, s.send()); err != nil {
			return err
		}
	}
	return err
}

// inspect records p and all beneath it, as far as they have changed.
func (s *skeletonSide) inspect(p signature.Path) (err error) {
	var st unix.Stat_t
	if err := unix.Lstat(string(p), &st); err != nil {
		return err
	}
	if was, _ := s.index.Get(p); was.Stat == skeletonStat(st) {
		return nil
	}
	c, sig := skeletonChange{Path: p}, signature.Signature{Type: signature.TypeOf(st.Mode)}
	sig.Mode, sig.UID, sig.GID, sig.MTime = st.Mode&0o7777, st.Uid, st.Gid, st.Mtim.Nano()
	var children []fs.DirEntry
	switch sig.Type {
	case signature.Folder:
		children, err = os.ReadDir(string(p))
	default:
		s.index.ByInode(st.Dev, st.Ino, func(q signature.Path) bool {
			if r, _ := s.index.Get(q); q != p {
				c.From, sig.Hash = q, r.OnDisk.Hash
			}
			return false
		})
		if sig.Size = st.Size; c.From == "" {
			c.Content = make([]byte, st.Size)
			err = moveBytes(string(p), unix.O_RDONLY, 0, unix.Read, c.Content)
			sig.Hash = signature.HashOf(c.Content)
		}
	}
	if err == nil && p != "." {
		err = s.add(c, sig, st)
	}
	for _, e := range children {
		err = cmp.Or(err, s.inspect(signature.Path(filepath.Join(string(p), e.Name()))))
	}
	return err
}

// moveBytes reads or writes a file with three system calls. The os package would make twice as many.
func moveBytes(path string, flags int, mode uint32, move func(int, []byte) (int, error), b []byte) error {
	fd, err := unix.Open(path, flags, mode)
	if err != nil {
		return err
	}
	_, err = move(fd, b)
	return cmp.Or(err, unix.Close(fd))
}

func skeletonStat(st unix.Stat_t) signature.Stat {
	return signature.Stat{CTime: st.Ctim.Nano(), MTime: st.Mtim.Nano(), Ino: st.Ino, Dev: st.Dev, Size: st.Size, Mode: st.Mode}
}

func (s *skeletonSide) record(c skeletonChange, st unix.Stat_t) {
	s.index.Put(signature.Record{Path: c.Path, Versions: []signature.Version{c.Version}, OnDisk: c.Version.Sig, Stat: skeletonStat(st),
		Applied: signature.Applied{Version: c.Version, Form: signature.Plain}})
}

func (s *skeletonSide) add(c skeletonChange, sig signature.Signature, st unix.Stat_t) error {
	s.dot.Seq++
	c.Version = signature.Version{Dot: s.dot, Sig: sig}
	s.record(c, st)
	if s.batch, s.bytes = append(s.batch, c), s.bytes+len(c.Content); len(s.batch) < skeletonPaths && s.bytes < skeletonBytes {
		return nil
	}
	return s.send()
}

func (s *skeletonSide) send() error {
	batch := s.batch
	s.batch, s.bytes = s.batch[:0], 0
	return cmp.Or(s.index.Commit(index.Meta{}), s.out.Encode(batch))
}

func (s *skeletonSide) apply(batch []skeletonChange) error {
	for _, c := range batch {
		s.index.PutJournal([]signature.JournalEntry{{Path: c.Path, Target: c.Version.Sig, Version: c.Version, Form: signature.Plain}})
	}
	if err := s.index.Commit(index.Meta{}); err != nil {
		return err
	}
	for _, c := range batch {
		var st unix.Stat_t
		err := c.place()
		if err == nil && c.Version.Sig.Exists() {
			err = unix.Lstat(string(c.Path), &st)
		}
		if err != nil {
			return err
		}
		s.record(c, st)
		s.index.ClearJournal([]signature.Path{c.Path})
	}
	return s.index.Commit(index.Meta{})
}

// place brings a change onto the disk.
func (c skeletonChange) place() (err error) {
	path, sig := string(c.Path), c.Version.Sig
	staged := "../" + strconv.FormatUint(c.Version.Dot.Seq, 10)
	switch {
	case !sig.Exists():
		if err = unix.Unlink(path); err == unix.EISDIR {
			return unix.Rmdir(path)
		} else if err == unix.ENOENT { // it was renamed
			return nil
		}
		return err
	case c.From != "":
		return unix.Rename(string(c.From), path)
	case sig.Type == signature.Folder && !gone(path):
		return nil
	case sig.Type == signature.Folder:
		err = unix.Mkdir(staged, sig.Mode)
	case signature.HashOf(c.Content) != sig.Hash:
		return errors.New("wrong hash")
	default:
		err = moveBytes(staged, unix.O_WRONLY|unix.O_CREAT, sig.Mode, unix.Write, c.Content)
	}
	mtime := unix.NsecToTimespec(sig.MTime)
	return cmp.Or(err, unix.UtimesNanoAt(unix.AT_FDCWD, staged, []unix.Timespec{mtime, mtime}, unix.AT_SYMLINK_NOFOLLOW), unix.Rename(staged, path))
}
