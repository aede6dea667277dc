package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// The ways back of docs/recovery.md and docs/habits.md, on a tree with every type of path. Users work on one node at a time, so each
// step knows the tree that all nodes must have after it.
func TestRandomRecoveries_I2_I4(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		options := cluster.Options{Nodes: 2 + int(seed%2), TreeConfig: "brake_percent = 100\n"}
		r := &recovery{Cluster: connected(t, options), t: t, rnd: rand.New(rand.NewPCG(seed, 0))}
		r.work(r.Nodes[0], 40)
		r.expect()
		steps := []func(n, other *cluster.Node){r.oldTree, r.oldState, r.oldMachine, r.oldCopy, r.oldCopy, r.lostIndex, r.newDisk, r.emptyDisk, r.away, r.killed, r.restoreBackup}
		for range 8 {
			order := r.rnd.Perm(len(r.Nodes))
			pick(r.rnd, steps)(r.Nodes[order[0]], r.Nodes[order[1]])
			r.expect()
		}
	})
}

type recovery struct {
	*cluster.Cluster
	t     *testing.T
	rnd   *rand.Rand
	count int          // makes contents unique
	plain bool         // no hard links are made
	large bool         // some files are large enough for patches and rsync
	unit  string       // users work only in this folder
	want  compare.Tree // what users have left

	beforeReturn func(n *cluster.Node) // may be nil
}

func (r *recovery) log(n *cluster.Node, what ...any) {
	r.t.Log(time.Now().Format("15:04:05.000"), n.Name, what)
}

func (r *recovery) expect() {
	r.t.Helper()
	r.WaitConnected(wait)
	r.WaitAtRest(wait)
	r.WaitDecided(wait)
	r.WaitIdentical(wait)
	if ds := compare.Diff(r.want, r.scan(r.Nodes[0])); len(ds) > 0 {
		r.t.Fatalf("the users' tree, and that of the cluster: %v", ds)
	}
}

// work makes up to so many changes on a node.
func (r *recovery) work(n *cluster.Node, changes int) {
	for range changes/2 + r.rnd.IntN(changes/2) {
		r.change(n)
	}
	r.remember(n)
}

func (r *recovery) remember(n *cluster.Node) { r.want = r.scan(n) }

func (r *recovery) scan(n *cluster.Node) compare.Tree {
	got, err := compare.Scan(n.Tree(), compare.Contents)
	must(r.t, err)
	return got
}

func (r *recovery) change(n *cluster.Node) {
	top := filepath.Join(n.Tree(), r.unit)
	folders, others := []string{top}, []string{}
	must(r.t, filepath.WalkDir(top, func(p string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || p == top:
		case p == n.Path(compare.Private):
			return fs.SkipDir
		case e.IsDir():
			folders = append(folders, p)
		default:
			others = append(others, p)
		}
		return err
	}))
	kind := pick(r.rnd, strings.Fields("file file empty mkdir mkdir mkdir symlink fifo device remove link link rename rename append chmod chown xattr touch"))
	if len(others) == 0 || kind == "link" && r.plain {
		kind = "file"
	}
	r.count++
	from, to := "", filepath.Join(pick(r.rnd, folders), pick(r.rnd, []string{"p", "q", "r", "s", "t"}))
	switch kind {
	case "link", "append":
		from = pick(r.rnd, others)
	case "rename", "chmod", "chown", "xattr", "touch":
		from = pick(r.rnd, append(others, folders[1:]...))
	}
	r.log(n, kind, strings.TrimPrefix(from, n.Tree()), strings.TrimPrefix(to, n.Tree()))
	must(r.t, r.apply(kind, from, to))
}

func (r *recovery) apply(kind, from, to string) error {
	var st unix.Stat_t
	if from != "" {
		must(r.t, unix.Lstat(from, &st))
	}
	switch typ := st.Mode & unix.S_IFMT; {
	case kind == "append" && typ != unix.S_IFREG, kind == "chmod" && typ == unix.S_IFLNK:
		return nil
	case kind == "append":
		return os.WriteFile(from, fmt.Appendln([]byte(read(r.t, from)), r.count), 0)
	case kind == "chmod":
		return unix.Chmod(from, 0o700|r.rnd.Uint32N(0o100))
	case kind == "chown":
		return os.Lchown(from, r.count, r.count)
	case kind == "xattr":
		return unix.Lsetxattr(from, "trusted.n", fmt.Append(nil, r.count), 0)
	case kind == "touch":
		at := unix.Timespec{Sec: 1e9 + r.rnd.Int64N(1e8)}
		return unix.UtimesNanoAt(unix.AT_FDCWD, from, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
	case from != "" && (strings.HasPrefix(to+"/", from+"/") || strings.HasPrefix(from, to+"/")):
		return nil
	}
	must(r.t, os.RemoveAll(to))
	switch kind {
	case "file":
		return os.WriteFile(to, r.content(), 0o644)
	case "empty":
		return os.WriteFile(to, nil, 0o644)
	case "mkdir":
		return os.Mkdir(to, 0o755)
	case "symlink":
		return os.Symlink(fmt.Sprint(r.count), to)
	case "fifo":
		return unix.Mkfifo(to, 0o644)
	case "device":
		return unix.Mknod(to, unix.S_IFCHR|0o600, r.count)
	case "link":
		return os.Link(from, to)
	case "rename":
		return os.Rename(from, to)
	}
	return nil
}

func (r *recovery) content() []byte {
	if !r.large {
		return fmt.Appendln(nil, r.count)
	}
	content := make([]byte, pick(r.rnd, []int{8, 8, 8, 30 << 10, 200 << 10, 1200 << 10, 5 << 20}))
	_, _ = rand.NewChaCha8([32]byte{byte(r.count), byte(r.count >> 8)}).Read(content) // it never fails
	return content
}

// backUp copies the tree and the state of a stopped node. The cluster then goes on, and the node is stopped again.
func (r *recovery) backUp(n, other *cluster.Node) (tree, state string) {
	n.Stop()
	tree, state = n.Beside()+"/tree", n.Beside()+"/state"
	must(r.t, errors.Join(os.RemoveAll(tree), os.RemoveAll(state)))
	command(r.t, "cp", "-a", n.Tree(), tree)
	command(r.t, "cp", "-a", n.State(), state)
	n.Start()
	r.expect()
	r.work(pick(r.rnd, []*cluster.Node{n, other}), 20)
	r.expect()
	n.Stop()
	return tree, state
}

// replace empties a folder, and fills it from another by a command.
func (r *recovery) replace(folder, from string, copier ...string) {
	command(r.t, "find", folder, "-mindepth", "1", "-delete")
	command(r.t, append(copier, from+"/.", folder)...)
}

// start lets a node return, perhaps after more changes elsewhere. It may scan its tree before it meets a peer, and may be killed meanwhile.
func (r *recovery) start(n, other *cluster.Node) {
	if r.rnd.IntN(2) == 0 {
		r.work(other, 10)
	}
	r.WaitAtRest(wait)
	if r.beforeReturn != nil {
		r.beforeReturn(n)
	}
	if r.rnd.IntN(2) == 0 {
		r.log(n, "starts unplugged")
		r.Unplug(int(n.Name[0] - 'a'))
		defer r.Heal()
		defer time.Sleep(300 * time.Millisecond) // it may have scanned by then, or not: both must end alike
	}
	if n.Start(); r.rnd.IntN(2) == 0 {
		r.kill(n)
	}
}

// kill ends a daemon at some moment of what it has just begun, and starts it again.
func (r *recovery) kill(n *cluster.Node) {
	time.Sleep(time.Duration(r.rnd.IntN(20_000)) * time.Microsecond) // every moment must end alike
	r.log(n, "KILL")
	n.Kill9()
	n.Start()
}

func (r *recovery) killed(n, other *cluster.Node) {
	r.work(n, 30)
	r.kill(pick(r.rnd, []*cluster.Node{n, other}))
}

func (r *recovery) emptyDisk(n, other *cluster.Node) {
	n.Stop()
	r.log(n, "EMPTY DISK")
	command(r.t, "find", n.Tree(), "-mindepth", "1", "-delete")
	must(r.t, os.Remove(filepath.Join(n.State(), "trees", "data", index.FileName)))
	r.start(n, other)
}

func (r *recovery) oldTree(n, other *cluster.Node) {
	tree, _ := r.backUp(n, other)
	r.log(n, "OLD TREE")
	r.replace(n.Tree(), tree, "cp", "-a")
	r.start(n, other)
}

func (r *recovery) oldState(n, other *cluster.Node) {
	_, state := r.backUp(n, other)
	r.log(n, "OLD STATE")
	r.replace(n.State(), state, "cp", "-a")
	r.start(n, other)
}

func (r *recovery) oldMachine(n, other *cluster.Node) {
	tree, state := r.backUp(n, other)
	r.log(n, "OLD MACHINE")
	r.replace(n.Tree(), tree, "cp", "-a")
	r.replace(n.State(), state, "cp", "-a")
	r.start(n, other)
}

func (r *recovery) oldCopy(n, other *cluster.Node) {
	tree, _ := r.backUp(n, other)
	copier := pick(r.rnd, []string{"cp -r", "cp -a", "rsync -a", "rsync -aHAX"})
	r.log(n, "OLD COPY", copier)
	must(r.t, os.RemoveAll(filepath.Join(tree, compare.Private)))
	r.replace(n.Tree(), tree, strings.Fields(copier)...)
	must(r.t, os.RemoveAll(filepath.Join(n.State(), "trees", "data")))
	r.start(n, other)
}

func (r *recovery) lostIndex(n, other *cluster.Node) {
	n.Stop()
	r.log(n, "LOST INDEX")
	must(r.t, os.Remove(filepath.Join(n.State(), "trees", "data", index.FileName)))
	r.start(n, other)
}

func (r *recovery) newDisk(n, other *cluster.Node) {
	n.Stop()
	r.log(n, "NEW DISK")
	command(r.t, "rsync", "-aHAX", "--modify-window=-1", "--delete", n.Tree()+"/", n.Beside()+"/moved")
	r.replace(n.Tree(), n.Beside()+"/moved", "rsync", "-aHAX", "--modify-window=-1")
	r.start(n, other)
}

// away changes the tree while its daemon is stopped.
func (r *recovery) away(n, _ *cluster.Node) {
	n.Stop()
	r.log(n, "AWAY")
	r.work(n, 30)
	n.Start()
}

// restoreBackup puts an old state back while the daemon runs. That is a change like any other.
func (r *recovery) restoreBackup(n, other *cluster.Node) {
	tree, _ := r.backUp(n, other)
	n.Start()
	r.expect()
	r.log(n, "RESTORE")
	command(r.t, "rsync", "-aHXI", "--delete", "--exclude=/.clsync", tree+"/", n.Tree())
	r.remember(n)
}
