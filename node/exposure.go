package node

import (
	"fmt"
	"os"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/rsync"
)

// exposure adds to a status where this machine is more open to its peers than it need be.
func (n *Node) exposure(s *control.Status) {
	c := n.config()
	s.Notices = append(s.Notices, c.Replaceable...)
	if n.rsync().Jail == rsync.Require || len(c.Trees) == 0 {
		return
	}
	if c.Jail == config.JailAuto && os.Geteuid() == 0 {
		s.Problems = append(s.Problems, `rsync runs as root without its jail; the log says why, at the start. Give clsync CAP_SYS_ADMIN and namespaces, or accept it by jail = "off" in clsync.toml, then: systemctl restart clsync`)
	}
	if n.rsync().HasHoles() {
		s.Notices = append(s.Notices, fmt.Sprintf("rsync %s runs without a jail and has known holes, unless your distribution has mended them. Install %s or later", n.rsync(), rsync.SoundVersion))
	}
}

// noteTop tells the peers the mode of the tree's top folder, if that is news.
func (t *tree) noteTop(r *inspect.Root) {
	if m, err := inspect.Fstat(r.Handle()); err == nil && t.topMode.Swap(m.Mode) != m.Mode {
		t.node.introduceAll()
	}
}
