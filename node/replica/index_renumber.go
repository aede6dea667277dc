package replica

import "github.com/clsync/clsync/signature"

// A Renumbering has the new numbers of devices and inodes whose files have stayed where they were. The zero
// value changes nothing.
type Renumbering struct {
	devices map[uint64]uint64
	inodes  map[inode]inode
}

// MoveDevice gives a device another number. Its inodes keep theirs.
func (n *Renumbering) MoveDevice(was, is uint64) {
	if n.devices == nil {
		n.devices = map[uint64]uint64{}
	}
	n.devices[was] = is
}

// MoveInode gives the inode of one stat the numbers of another.
func (n *Renumbering) MoveInode(was, is signature.Stat) {
	if n.inodes == nil {
		n.inodes = map[inode]inode{}
	}
	n.inodes[inodeOf(was)] = inodeOf(is)
}

// Len counts the devices and inodes that have new numbers.
func (n Renumbering) Len() int { return len(n.devices) + len(n.inodes) }

// Renumber changes the stats in the index. It is called between two steps. One device or inode may get the former
// number of another, so all are changed in one pass.
func (c *Core) Renumber(n Renumbering) {
	clear(c.links.crowds)
	c.ix.Ascend("", func(r signature.Record) bool {
		if dev, ok := n.devices[r.Stat.Dev]; ok {
			r.Stat.Dev = dev
		} else if is, ok := n.inodes[inodeOf(r.Stat)]; ok {
			r.Stat.Dev, r.Stat.Ino = is.dev, is.ino
		} else {
			return true
		}
		c.write(r)
		return true
	})
}
