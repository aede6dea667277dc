package root

import (
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/inspect"
)

// The index knows a file by the numbers of its device and inode. But the kernel numbers devices as they appear, and
// each subvolume of btrfs is one. And a tree that was moved to another disk has other inodes. With the old numbers each
// hard link would look newly made and become a version (I3), and after a mere reboot every file would be read again.

// maxSamples is how many files of a device are tried, until one is found unchanged.
const maxSamples = 1024

// Renumbering returns what has other numbers than the index says. It looks once for each accepted root. It runs
// in the loop before each step, so no stat from a new mount meets an old number.
func (dk *Disk) Renumbering() (n replica.Renumbering) {
	epoch, _, reason := dk.State()
	if epoch == dk.numberedAt || reason != nil {
		return n
	}
	if !dk.once(func(r *inspect.Root) { n = findRenumbering(dk.tree.Index(), r.Stat) }) {
		return replica.Renumbering{}
	}
	dk.numberedAt = epoch
	return n
}

type statFunc func(signature.Path) (signature.Stat, error)

func findRenumbering(ix *index.Store, stat statFunc) (n replica.Renumbering) {
	for was := range ix.Devices {
		if is, ok := findDevice(ix, stat, was); !ok {
			followLinks(ix, stat, was, &n)
		} else if is != was {
			n.MoveDevice(was, is)
		}
	}
	return n
}

// findDevice returns the present number of a device, by one of its files that is unchanged. A copy has none.
// One that the disk has cut short counts too: under another number it would pass for a user's change, and its end would be lost.
//
// WINDOW: a subvolume that gave way to a snapshot of it meanwhile passes for the same. If a file was written in both
// within one tick, to the same size, only the scrub finds the difference.
func findDevice(ix *index.Store, stat statFunc, was uint64) (is uint64, found bool) {
	tries := 0
	ix.ByDevice(was, func(_ uint64, p signature.Path) bool {
		r, _ := ix.Get(p)
		now, err := stat(p)
		now.Size = max(now.Size, r.Stat.Size)
		is, found = now.Dev, err == nil && now.SameButDevice(r.Stat)
		tries++
		return !found && tries < maxSamples
	})
	return is, found
}

// followLinks finds the copies of those files of a device whose several names all lead to one inode again.
// Their ctimes are new, so they are still read.
func followLinks(ix *index.Store, stat statFunc, dev uint64, n *replica.Renumbering) {
	was := signature.Stat{Dev: dev}
	var names []signature.Path
	follow := func() {
		if is, ok := sharedInode(stat, names); ok && (is.Dev != was.Dev || is.Ino != was.Ino) {
			n.MoveInode(was, is)
		}
	}
	ix.ByDevice(dev, func(ino uint64, p signature.Path) bool {
		if ino != was.Ino {
			follow()
			was.Ino, names = ino, names[:0]
		}
		names = append(names, p)
		return true
	})
	follow()
}

// sharedInode returns the stat of the one file to which all of several names lead. A name that cannot be
// read is taken to lead there too, since its inspection will tell.
func sharedInode(stat statFunc, names []signature.Path) (shared signature.Stat, ok bool) {
	if len(names) < 2 {
		return shared, false
	}
	for _, p := range names {
		switch m, err := stat(p); {
		case inspect.IsAbsent(err), err == nil && ok && !m.Same(shared):
			return shared, false
		case err == nil:
			shared, ok = m, true
		}
	}
	return shared, ok
}
