//go:build soak

package soak

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// A user changes, on their own node, what the users of the other nodes change at the
// same time. Each change is one call that tells what stood there at that instant.
type user struct {
	node *cluster.Node
	rec  *recorder
	rnd  *rand.Rand
	n    int // changes; makes names and contents unique
}

// most is how many files a user lets the shared folder hold.
const most = 300

func (u *user) did(op Op) { u.rec.add(Line{Node: u.node.Name, Op: &op}) }

func (u *user) fresh(what string) string { return fmt.Sprintf("%s-%s%d", what, u.node.Name, u.n) }

// step makes one change. What others take away meanwhile is no error.
func (u *user) step() error {
	u.n++
	folders, files, err := u.list()
	if err != nil {
		return err
	}
	dir := "shared"
	if len(folders) > 0 {
		dir = folders[u.rnd.IntN(len(folders))]
	}
	op := u.rnd.IntN(100)
	switch {
	case u.n%500 == 0:
		err = u.flood(dir)
	case len(files) == 0 || op < 25 && len(files) < most:
		err = u.create(dir + "/" + u.fresh("f"))
	case op < 60:
		err = u.replace(files[u.rnd.IntN(len(files))])
	case op < 75:
		err = u.remove(files[u.rnd.IntN(len(files))])
	case op < 90:
		err = u.move(files[u.rnd.IntN(len(files))], dir+"/"+u.fresh("m"))
	case op < 96 && len(folders) > 0:
		err = u.moveFolder(dir)
	case len(folders) < 6:
		err = os.Mkdir(u.node.Path("shared", u.fresh("d")), 0o755)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	return err
}

// list names what is in the shared folder, as this node shows it now.
func (u *user) list() (folders, files []string, err error) {
	err = filepath.WalkDir(u.node.Path("shared"), func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		rel := strings.TrimPrefix(path, u.node.Tree()+"/")
		switch {
		case isBeside(e):
			return fs.SkipDir
		case e.IsDir() && rel != "shared":
			folders = append(folders, rel)
		case e.Type().IsRegular():
			files = append(files, rel)
		}
		return nil
	})
	return folders, files, err
}

// isBeside reports whether e is a temporary folder of the daemon, which users leave alone.
func isBeside(e fs.DirEntry) bool { return e.IsDir() && strings.HasPrefix(e.Name(), compare.Beside) }

func (u *user) out() string { return fmt.Sprintf("%s/out/%d", u.node.Beside(), u.n) }

func (u *user) content() []byte {
	b := fmt.Appendf(nil, "%s %d\n", u.node.Name, u.n)
	for range u.rnd.IntN(40) {
		b = fmt.Appendf(b, "%x\n", u.rnd.Uint64())
	}
	return b
}

func (u *user) create(path string) error {
	b := u.content()
	if err := os.WriteFile(u.out(), b, 0o644); err != nil {
		return err
	}
	if err := unix.Renameat2(unix.AT_FDCWD, u.out(), unix.AT_FDCWD, u.node.Path(path), unix.RENAME_NOREPLACE); err != nil {
		return err
	}
	u.did(Op{Puts: []State{{path, sumOf(b)}}})
	return nil
}

func (u *user) replace(path string) error {
	b := u.content()
	if err := os.WriteFile(u.out(), b, 0o644); err != nil {
		return err
	}
	defer os.Remove(u.out()) // what was displaced
	if err := unix.Renameat2(unix.AT_FDCWD, u.out(), unix.AT_FDCWD, u.node.Path(path), unix.RENAME_EXCHANGE); err != nil {
		return err
	}
	old, err := os.ReadFile(u.out())
	if err != nil {
		return err
	}
	u.did(Op{Puts: []State{{path, sumOf(b)}}, Took: []State{{path, sumOf(old)}}})
	return nil
}

func (u *user) remove(path string) error {
	if err := os.Rename(u.node.Path(path), u.out()); err != nil {
		return err
	}
	defer os.Remove(u.out()) // it has been read
	old, err := os.ReadFile(u.out())
	if err != nil {
		return err
	}
	u.did(Op{Took: []State{{path, sumOf(old)}}})
	return nil
}

func (u *user) move(from, to string) error {
	if err := unix.Renameat2(unix.AT_FDCWD, u.node.Path(from), unix.AT_FDCWD, u.node.Path(to), unix.RENAME_NOREPLACE); err != nil {
		return err
	}
	b, err := os.ReadFile(u.node.Path(to))
	if err != nil {
		return err
	}
	u.did(Op{Took: []State{{from, sumOf(b)}}, Puts: []State{{to, sumOf(b)}}, Move: true})
	return nil
}

// moveFolder renames a folder that is in use everywhere.
func (u *user) moveFolder(from string) error {
	to := "shared/" + u.fresh("d")
	if err := unix.Renameat2(unix.AT_FDCWD, u.node.Path(from), unix.AT_FDCWD, u.node.Path(to), unix.RENAME_NOREPLACE); err != nil {
		return err
	}
	op := Op{Move: true, From: from, To: to}
	err := filepath.WalkDir(u.node.Path(to), func(path string, e fs.DirEntry, err error) error {
		if err == nil && isBeside(e) {
			return fs.SkipDir
		}
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		rel := strings.TrimPrefix(path, u.node.Path(to)+"/")
		op.Took, op.Puts = append(op.Took, State{from + "/" + rel, sumOf(b)}), append(op.Puts, State{to + "/" + rel, sumOf(b)})
		return nil
	})
	u.did(op)
	return err
}

// flood makes temporary files and takes most of them away at once.
func (u *user) flood(dir string) error {
	var op Op
	for i := range 400 {
		path := fmt.Sprintf("%s/%s.%d", dir, u.fresh("tmp"), i)
		b := fmt.Appendf(nil, "%s %d %d\n", u.node.Name, u.n, i)
		if err := os.WriteFile(u.node.Path(path), b, 0o600); err != nil {
			break // the folder was renamed or removed
		}
		op.Puts = append(op.Puts, State{path, sumOf(b)})
	}
	u.did(op)
	for _, s := range op.Puts {
		if strings.HasSuffix(s.Path, "7") && u.n%1000 == 0 {
			continue // stays
		}
		if err := u.remove(s.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
