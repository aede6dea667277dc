package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/transfer/message"
)

func inodeAt(t *testing.T, path string) uint64 {
	t.Helper()
	var st unix.Stat_t
	must(t, unix.Lstat(path, &st))
	return st.Ino
}

func awaitPath(c *cluster.Cluster, n *cluster.Node, path string) {
	c.Until(n.Name+" has "+path, wait, func() string {
		if _, err := os.Lstat(n.Path(path)); err != nil {
			return err.Error()
		}
		return ""
	})
}

// site makes a folder with all kinds of things on the first node, and waits until all have it.
func site(t *testing.T, c *cluster.Cluster, folder string) {
	t.Helper()
	a := c.Nodes[0]
	must(t, os.MkdirAll(a.Path(folder, "sub", "empty"), 0o755))
	for i := range 50 {
		write(t, a.Path(folder, "sub", name(i)), name(i))
	}
	write(t, a.Path(folder, "sub-\xff\n"), "sorts between sub and what is in it")
	must(t, os.Symlink("sub", a.Path(folder, "symlink")))
	must(t, os.Link(a.Path(folder, "sub", name(0)), a.Path(folder, "link")))
	must(t, os.Link(a.Path(folder, "sub", name(1)), a.Path(folder+".link")))
	c.WaitIdentical(wait)
}

// Each peer renames its own folder.
func TestFolderIsRenamedAsAWhole_I1_I3(t *testing.T) {
	mixed(t, func(t *testing.T, monitor string) {
		c := connected(t, cluster.Options{Nodes: 3, Monitor: monitor})
		site(t, c, name(0))
		for i, author := range c.Nodes {
			from, to := name(i), name(i+1)
			c.WaitAtRest(wait)
			inodes, before := map[*cluster.Node]uint64{}, c.Counters()
			for _, n := range c.Nodes {
				inodes[n] = inodeAt(t, n.Path(from, "sub"))
			}
			must(t, os.Rename(author.Path(from), author.Path(to)))
			c.WaitIdentical(wait)
			c.WaitQuiet(wait)
			for _, n := range c.Nodes {
				made := c.Counters()[n.Name]["versions_made"] - before[n.Name]["versions_made"]
				if inodeAt(t, n.Path(to, "sub")) != inodes[n] || (made > 0) != (n == author) {
					t.Errorf("renamed on %s: %s has another folder, or is wrong to make %d versions", author.Name, n.Name, made)
				}
			}
		}
		write(t, c.Nodes[1].Path(name(3), "sub", name(0)), "through a hard link")
		c.WaitIdentical(wait)
		c.AssertSilent(time.Second)
	})
}

// A folder that was filled bit by bit is hot, and its next inspection would wait.
func TestFolderIsRenamedJustAfterItWasFilled(t *testing.T) {
	mixed(t, func(t *testing.T, monitor string) {
		c := connected(t, cluster.Options{Nodes: 2, Monitor: monitor})
		a, b := c.Nodes[0], c.Nodes[1]
		must(t, os.MkdirAll(a.Path("new", "sub"), 0o755))
		pace := time.NewTicker(20 * time.Millisecond)
		defer pace.Stop()
		for i := range 150 {
			<-pace.C
			write(t, a.Path("new", name(i)), name(i))
		}
		c.WaitIdentical(wait)
		c.WaitAtRest(wait)
		inode := inodeAt(t, b.Path("new", "sub"))
		must(t, os.Rename(a.Path("new"), a.Path("done")))
		c.WaitIdentical(wait)
		if inodeAt(t, b.Path("done", "sub")) != inode {
			t.Error("the peer has made another folder")
		}
	})
}

// What is ignored in a folder moves along, unless it is a mount or would be replicated under its new name.
func TestIgnoredNamesInARenamedFolder_I7(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{TreeConfig: "ignore = [\"/private/sub/secret\", \"*.local\", \"cache/\"]\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	for _, folder := range []string{"private", "mounted", "plain"} {
		site(t, c, folder)
	}
	for folder, own := range map[string]string{"private": "secret", "plain": "x.local", "mounted": "cache"} {
		times, err := os.Stat(b.Path(folder, "sub"))
		must(t, err)
		must(t, os.Mkdir(b.Path(folder, "sub", own), 0o755))
		must(t, os.Chtimes(b.Path(folder, "sub"), time.Time{}, times.ModTime()))
	}
	mountOn(t, b.Path("mounted", "sub", "cache"))
	for _, folder := range []string{"plain", "private", "mounted"} {
		c.WaitAtRest(wait)
		must(t, os.Rename(a.Path(folder), a.Path(folder+"2")))
		awaitPath(c, b, folder+"2/sub/"+name(49))
	}
	for path, want := range map[string]bool{"plain2/sub/x.local": true, "private2/sub/secret": false, "mounted2/sub/cache": false} {
		if _, err := os.Lstat(b.Path(path)); (err == nil) != want {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestFlagsFollowARenamedFolder(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Ext4})
	a := c.Nodes[0]
	site(t, c, "old")
	command(t, "chattr", "+i", a.Path("old", "sub", name(9)))
	a.Stop() // its next scan finds the flag
	a.Start()
	c.WaitConnected(wait)
	c.WaitAtRest(wait)
	must(t, os.Rename(a.Path("old"), a.Path("new")))
	c.Until("status has the new name alone", wait, func() string {
		status, _ := a.Clsync("status", "--json") // its exit status tells health
		if strings.Contains(status, "old/sub") || !strings.Contains(status, "new/sub/"+name(9)) {
			return status
		}
		return ""
	})
}

// A node refuses a rename of other versions than it has, and expels a member that renames under another's name.
func TestRenameIsChecked_I7(t *testing.T) {
	t.Parallel()
	c, a, b := rogueCluster(t)
	must(t, os.Mkdir(a.Path("old"), 0o755))
	awaitPath(c, b, "old")
	r := newRogue(t, c, a, "rename")
	r.connect()
	m := message.Rename{Tree: "data", ID: 7, From: "old", To: "new", First: r.dot(1), Paths: 1}
	r.send(message.TypeRename, m.Encode())
	if got, err := message.DecodeRefusal(r.await(message.TypeRefusal)); err != nil || got.ID != 7 {
		t.Errorf("%+v, %v", got, err)
	}
	m.First.Actor.Node[0]++
	r.send(message.TypeRename, m.Encode())
	r.reported("is of another node")
	inodeAt(t, a.Path("old"))
}

// A mail server gives each message that was read a suffix in another folder.
func TestRenamedFilesAreMoved(t *testing.T) {
	mixed(t, func(t *testing.T, monitor string) {
		const files = 200
		c := connected(t, cluster.Options{Monitor: monitor})
		a, b := c.Nodes[0], c.Nodes[1]
		must(t, os.Mkdir(a.Path("new"), 0o755))
		must(t, os.Mkdir(a.Path("cur"), 0o755))
		for i := range files {
			write(t, a.Path("new", name(i)), name(i))
		}
		c.WaitIdentical(wait)
		c.WaitAtRest(wait)
		var inodes []uint64
		for i := range files {
			inodes = append(inodes, inodeAt(t, b.Path("new", name(i))))
			must(t, os.Rename(a.Path("new", name(i)), a.Path("cur", name(i)+":2,S")))
		}
		c.WaitIdentical(wait)
		copied := 0 // the monitor may hand on a name before the other has come
		for i, ino := range inodes {
			if inodeAt(t, b.Path("cur", name(i)+":2,S")) != ino {
				copied++
			}
		}
		if copied > files/4 {
			t.Errorf("%d of %d files were copied", copied, files)
		}
	})
}

// A deployment puts a new folder in the place of the live one, and keeps that.
func TestSwappedFoldersAreNotSent(t *testing.T) {
	mixed(t, func(t *testing.T, monitor string) {
		const files = 200
		c := connected(t, cluster.Options{Monitor: monitor})
		a := c.Nodes[0]
		for _, folder := range []string{"cur", "new"} {
			must(t, os.Mkdir(a.Path(folder), 0o755))
			for i := range files {
				write(t, a.Path(folder, name(i)), folder+name(i))
			}
		}
		c.WaitIdentical(wait)
		c.WaitAtRest(wait)
		before := c.Counters()[a.Name]["contents_sent"]
		must(t, os.Rename(a.Path("cur"), a.Path("old")))
		must(t, os.Rename(a.Path("new"), a.Path("cur")))
		c.WaitIdentical(wait)
		if sent := c.Counters()[a.Name]["contents_sent"] - before; before == 0 || sent > 0 {
			t.Errorf("%d contents were sent at first, and %d for the swap", before, sent)
		}
	})
}

// Moving file after file would empty the old name on the peers, long before the symlink is there.
func TestFolderThatLeavesASymlinkIsRenamedAsAWhole(t *testing.T) {
	backends(t, func(t *testing.T, monitor string) {
		c := connected(t, cluster.Options{Monitor: monitor})
		a, b := c.Nodes[0], c.Nodes[1]
		site(t, c, "old")
		c.WaitAtRest(wait)
		before := inodeAt(t, b.Path("old", "sub"))
		a.Pause() // so the old name is never found absent
		must(t, os.Rename(a.Path("old"), a.Path("new")))
		must(t, os.Symlink("new", a.Path("old")))
		a.Cont()
		c.WaitIdentical(wait)
		if inodeAt(t, b.Path("new", "sub")) != before {
			t.Error("the peer has made another folder")
		}
		c.AssertSilent(time.Second)
	})
}

// An operator moves a folder and leaves a symlink. git-annex does the same with each file, into a new folder.
func TestWhatLeavesASymlinkIsNotSent(t *testing.T) {
	backends(t, func(t *testing.T, monitor string) {
		c := connected(t, cluster.Options{Monitor: monitor})
		a := c.Nodes[0]
		write(t, a.Path("file"), strings.Repeat("large", 20_000))
		site(t, c, "folder")
		c.WaitAtRest(wait)
		before := c.Counters()[a.Name]["contents_sent"]
		a.Pause() // so the new folder is not watched yet
		must(t, os.Mkdir(a.Path("moved"), 0o755))
		for _, p := range []string{"file", "folder"} {
			must(t, os.Rename(a.Path(p), a.Path("moved", p)))
			must(t, os.Symlink("moved/"+p, a.Path(p)))
		}
		a.Cont()
		c.WaitIdentical(wait)
		if sent := c.Counters()[a.Name]["contents_sent"] - before; before == 0 || sent > 0 {
			t.Errorf("%d contents were sent at first, and %d for the move", before, sent)
		}
	})
}

// Only a scan finds this swap, and it comes to the replaced files before it comes to their new names.
func TestFoldersSwappedWhileStoppedAreNotSent(t *testing.T) {
	t.Parallel()
	const folders, files = 30, 30
	c := connected(t, cluster.Options{})
	a := c.Nodes[0]
	for _, top := range []string{"cur", "new"} {
		for i := range folders * files {
			must(t, os.MkdirAll(a.Path(top, name(i/files)), 0o755))
			write(t, a.Path(top, name(i/files), name(i)), top+name(i))
		}
	}
	c.WaitIdentical(longWait)
	c.WaitAtRest(wait)
	a.Stop()
	must(t, os.Rename(a.Path("cur"), a.Path("old")))
	must(t, os.Rename(a.Path("new"), a.Path("cur")))
	a.Start()
	c.WaitConnected(wait)
	c.WaitIdentical(longWait)
	if sent := c.Counters()[a.Name]["contents_sent"]; sent > 0 {
		t.Errorf("%d contents were sent for the swap", sent)
	}
}
