package disk

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// setMetadata sets the owner, attributes, mode and time of a pinned inode, in this order: a change
// of owner drops setuid and capabilities, an ACL changes the mode, and any of these may change the
// times. What is already right is not touched, so that nothing is dropped needlessly. Attributes
// that the file system cannot keep are reported in the result, and the rest is still set.
func setMetadata(root *inspect.Root, pin *os.File, want signature.Metadata) (d metadataResult, err error) {
	m, st, err := inspect.FstatRaw(pin)
	if err != nil {
		return d, err
	}
	owned := st.Uid != want.UID || st.Gid != want.GID
	if owned {
		switch err := unix.Fchownat(int(pin.Fd()), "", int(want.UID), int(want.GID), unix.AT_EMPTY_PATH); {
		case err == unix.EINVAL:
			return d, fmt.Errorf("set owner %d:%d: %w; map those IDs into this container, or choose others", want.UID, want.GID, err)
		case err != nil:
			return d, fmt.Errorf("set owner %d:%d: %w", want.UID, want.GID, err)
		}
	}
	before, err := root.Xattrs(pin)
	if err != nil {
		return d, err
	}
	d.exact = before == want.Xattrs
	if !d.exact {
		d.dropped = root.SetXattrs(pin, want.Xattrs)
		if d.dropped != nil && !errors.Is(d.dropped, signature.ErrXattrsDropped) {
			return d, d.dropped
		}
		if d.dropped != nil {
			kept, err := root.Xattrs(pin)
			if err != nil {
				return d, err
			}
			want = want.Keeping(kept)
		}
	}
	link := signature.TypeOf(st.Mode) == signature.Symlink
	moded := !link && (owned || !d.exact || st.Mode&0o7777 != want.Mode)
	if moded {
		if err := inspect.SetMode(pin, want.Mode); err != nil {
			return d, fmt.Errorf("set mode %o: %w", want.Mode, err)
		}
	}
	if d.changed = owned || !d.exact || moded || m.MTime != want.MTime; d.changed {
		if err := setTimes(pin, st.Atim, want.MTime); err != nil {
			return d, err
		}
		m, err = inspect.Fstat(pin)
	}
	d.stat = m
	return d, err
}

// metadataResult is the result of setMetadata.
type metadataResult struct {
	dropped error          // attributes that the file system does not keep
	exact   bool           // the attributes were read, and were already right
	changed bool           // anything was set
	stat    signature.Stat // after the change
}

// setTime sets the mtime and keeps the atime. It names both, since libfuse 2 ignores a call that leaves one out.
func setTime(pin *os.File, mtime int64) error {
	_, st, err := inspect.FstatRaw(pin)
	if err != nil {
		return err
	}
	return setTimes(pin, st.Atim, mtime)
}

func setTimes(pin *os.File, atime unix.Timespec, mtime int64) error {
	if err := unix.UtimesNanoAt(int(pin.Fd()), "", []unix.Timespec{atime, unix.NsecToTimespec(mtime)}, unix.AT_EMPTY_PATH); err != nil {
		return fmt.Errorf("set time: %w", err)
	}
	return nil
}
