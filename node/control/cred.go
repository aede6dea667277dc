package control

import "slices"

// A cred is who is at the other end of a unix socket, as the kernel says.
type cred struct {
	uid    uint32
	pid    int32 // 0 if the kernel does not report it
	groups []uint32
}

// An access says who may read the node's state and who may change it.
type access struct {
	own   uint32 // the daemon's user
	group int    // may read; negative: none
}

func (d access) mayChange(c cred) bool { return c.uid == 0 || c.uid == d.own }

func (d access) mayRead(c cred) bool {
	return d.mayChange(c) || d.group >= 0 && slices.Contains(c.groups, uint32(d.group))
}
