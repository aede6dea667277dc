package node

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/exchange"
	"github.com/clsync/clsync/transfer/rsync"
)

func TestExposure(t *testing.T) {
	for _, c := range []struct {
		top, tree, version string
		jail               rsync.JailMode
		problem            bool
		notice             string
	}{
		{version: "3.5.0", jail: rsync.Require},
		{version: "3.5.2", jail: rsync.Off, problem: os.Geteuid() == 0},
		{top: `jail = "off"`, version: "3.5.0", jail: rsync.Off, notice: "rsync 3.5.0 runs without a jail"},
		{tree: `hooks = "/srv/www/hooks"`, jail: rsync.Require, notice: "lies in tree www"},
		{tree: `hooks = "/srv/www/hooks"` + "\n" + `ignore = ["/hooks/"]`, jail: rsync.Require},
	} {
		cfg, err := config.Parse("/etc/clsync/clsync.toml", c.top+"\nname = \"a\"\n[[tree]]\nname = \"www\"\npath = \"/srv/www\"\n"+c.tree)
		if err != nil {
			t.Fatal(err)
		}
		var s control.Status
		n := &Node{cfg: cfg}
		n.foundRsync.Store(&exchange.Rsync{Version: rsync.Version{Version: c.version}, Jail: c.jail})
		n.exposure(&s)
		if (s.Problems != nil) != c.problem || (s.Notices != nil) != (c.notice != "") || !strings.Contains(fmt.Sprint(s.Notices), c.notice) {
			t.Errorf("%+v: problems %q, notices %q", c, s.Problems, s.Notices)
		}
	}
}
