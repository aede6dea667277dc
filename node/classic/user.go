package classic

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// become sets the effective user and group. The real ones stay, so that handlers and the final cleanup
// can run as the user who started the program.
func (p *Program) become(c *Config) error {
	uid, gid := os.Geteuid(), os.Getegid()
	p.undo = append(p.undo, func() error { return errors.Join(setUser(uid), setGroup(gid)) })
	if c.GID >= 0 {
		if err := setGroup(c.GID); err != nil {
			return err
		}
	}
	if c.UID < 0 || c.UID == uid {
		return nil
	}
	if err := setUser(c.UID); err != nil {
		return err
	}
	if err := keepCapabilities(); err != nil {
		p.log.Warn("what this user may not read is not handed over", "uid", c.UID, "err", err)
	}
	return nil
}

func setUser(uid int) error {
	if uid == os.Geteuid() {
		return nil
	}
	if err := syscall.Setreuid(-1, uid); err != nil {
		return fmt.Errorf("become user %d: %w", uid, err)
	}
	return nil
}

func setGroup(gid int) error {
	if gid == os.Getegid() {
		return nil
	}
	if err := syscall.Setregid(-1, gid); err != nil {
		return fmt.Errorf("become group %d: %w", gid, err)
	}
	return nil
}

// listsUser returns the owner for the folder of lists: the handler's user if it needs access, else
// ours. -1 is the user who started the program.
func (c *Config) listsUser() (uid, gid int) {
	uid, gid = c.UID, c.GID
	if c.HandlerUID > 0 { // root can read the lists anyway
		uid = c.HandlerUID
	}
	if c.HandlerGID >= 0 {
		gid = c.HandlerGID
	}
	return uid, gid
}

// chownTo gives a file or folder of ours to whoever uses it later.
func chownTo(path string, uid, gid int) error {
	if uid < 0 && gid < 0 {
		return nil
	}
	return os.Lchown(path, uid, gid)
}

// ownList gives a list file to the handler's user.
func (c *Config) ownList(f *os.File) error {
	if c.HandlerUID <= 0 { // the group does not matter: only the owner can read the file
		return nil
	}
	return f.Chown(c.HandlerUID, c.HandlerGID)
}
