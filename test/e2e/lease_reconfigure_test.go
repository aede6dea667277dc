package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// Folders move to other disks, and a server runs for a while with a setting that is missing or wrong.
func TestRandomReconfigurations_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3}, []string{"", withoutLeases, wholeTree}[seed/8%3])
		death := o.death
		if o.noLeases {
			death = o.calmly(o.death)
		}
		o.play([]func(){o.handOver, o.move, o.checkpoint, o.rollBack, death, o.moveFolder, o.moveFolder, o.wrongSetting, o.wrongSetting, o.wrongSetting})
	})
}

// restartWith restarts a node with an edited configuration. The unit goes on working meanwhile.
func (o *operator) restartWith(n *cluster.Node, edit func(string) string) {
	o.awaitVoters()
	o.down(n)
	file := filepath.Join(n.Dir, "clsync.toml")
	write(o.t, file, edit(read(o.t, file)))
	o.up(n)
	o.work()
}

// moveFolder renames or copies the tree or the state. The test finds it through a symlink.
func (o *operator) moveFolder() {
	n := pick(o.rnd, o.servers)
	name := pick(o.rnd, []string{n.Tree(), n.State()})
	from, err := filepath.EvalSymlinks(name)
	must(o.t, err)
	o.count++
	to, program := fmt.Sprint(name, o.count), pick(o.rnd, [][]string{{"mv"}, {"cp", "-a"}})
	o.restartWith(n, func(config string) string {
		o.log(n, program, from, to)
		must(o.t, exec.Command(program[0], append(program[1:], from, to)...).Run())
		must(o.t, errors.Join(os.RemoveAll(from), os.RemoveAll(name), os.Symlink(to, name)))
		return strings.Replace(config, fmt.Sprintf("%q", from), fmt.Sprintf("%q", to), 1)
	})
}

func (o *operator) wrongSetting() {
	n := o.standby()
	wrong := pick(o.rnd, [][2]string{
		{`hooks = .*`, ""},
		{`lease = .*`, ""},
		{`(lease|voters) = .*`, ""},
		{`(lease|unit|point_interval) = .*`, ""},
		{`lease_ttl = .*`, ""},
		{`monitor = .*`, "selinux = true"},
		{`lease = .*`, "receive_only = true"},
		{`point_interval = .*`, `only = ["/nothing"]`},
	})
	var right string
	o.log(n, "wrong setting", wrong)
	o.restartWith(n, func(config string) string {
		right = config
		return regexp.MustCompile("(?m)^"+wrong[0]).ReplaceAllString(config, wrong[1])
	})
	o.restartWith(n, func(string) string { return right })
	o.checkpoint()
}
