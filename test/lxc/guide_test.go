package lxc

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/guide"
)

// Commands that cannot run on these machines, or need not.
var (
	elsewhere = regexp.MustCompile(`^apt install `) // test/install does that
	copies    = regexp.MustCompile(`^scp -p (\S+) root@(server\d):(\S+)$`)
)

// follow runs the commands of one part of the guide, in order. What is for several servers
// is done on one after the other; between is called in between.
func follow(t testing.TB, all []*machine, steps []guide.Step, between func()) {
	t.Helper()
	if len(steps) == 0 {
		t.Fatal("docs/lxc.md has no such part any more")
	}
	find := func(name string) *machine {
		return all[slices.IndexFunc(all, func(m *machine) bool { return m.name == name })]
	}
	for i := 0; i < len(steps); {
		end := i + 1
		for end < len(steps) && len(steps[i].Servers) > 1 && slices.Equal(steps[end].Servers, steps[i].Servers) {
			end++
		}
		for j, name := range steps[i].Servers {
			if j > 0 && between != nil {
				between()
			}
			for _, s := range steps[i:end] {
				find(name).follow(s, find)
			}
		}
		i = end
	}
}

// follow runs one command.
func (m *machine) follow(s guide.Step, find func(string) *machine) {
	m.t.Helper()
	began := time.Now()
	defer func() {
		m.t.Logf("%s# %s (%v)", m.name, strings.SplitN(s.Command, "\n", 2)[0], time.Since(began).Round(time.Millisecond))
	}()
	if elsewhere.MatchString(s.Command) {
		return
	}
	if c := copies.FindStringSubmatch(s.Command); c != nil { // there is no sshd
		other, file := find(c[2]), "/root/"+filepath.Base(c[1])
		m.must("cp -p " + c[1] + " /root")
		must(m.t, os.Rename(m.dir+file, other.dir+file))
		other.must("mv " + file + " " + c[3])
		return
	}
	if strings.HasPrefix(s.Command, "ID=") { // the guide's is an example
		out := m.must("clsync conflicts list")
		m.said = "ID=" + strings.Fields(strings.Split(out, "\n")[1])[0] + "\n"
		return
	}
	want := guide.Printed(s.Prints)
	if !s.Repeatable() {
		run := s.Command
		if strings.HasPrefix(run, "clsync conflicts diff") { // 1 says that they differ
			run += " || [ $? = 1 ]"
		}
		if out := m.must(m.said + run); !want.MatchString(out) {
			m.t.Errorf("%s# %s prints\n%s\nand not as in the guide\n%s", m.name, s.Command, out, s.Prints)
		}
		return
	}
	m.shows(m.said+s.Command, want.String())
}

// shows waits until a command prints what matches a pattern.
func (m *machine) shows(command, pattern string) {
	m.t.Helper()
	want, out := regexp.MustCompile("(?s)"+pattern), ""
	defer func() {
		if m.t.Failed() {
			m.t.Log(out)
		}
	}()
	within(m.t, m.name+"# "+command+" prints "+pattern, func() bool {
		out, _ = m.sh(command) // its exit status tells health
		return want.MatchString(out)
	})
}

// writes waits until c1 has written more lines on a machine than now.
func (m *machine) writes() {
	m.t.Helper()
	const last = "tail -n 1 /var/lib/lxc/c1/rootfs/lines"
	was := m.must(last)
	within(m.t, "c1 writes on "+m.name, func() bool { return m.must(last) != was })
}

// firstContainer follows the guide until c1 has been handed over to server2.
func firstContainer(t testing.TB, all []*machine, parts map[string][]guide.Step) {
	t.Helper()
	for _, part := range []string{"1. Install", "2. Keys", "3. Configure"} {
		follow(t, all, parts[part], nil)
	}
	for _, m := range all[:2] {
		m.shows("clsync status", "Node "+m.name+" is well.*Voters: 2 of 2 here.* connected ")
	}
	for _, part := range []string{"4. The first container", "5. Watch it", "Planned: hand it over"} {
		follow(t, all, parts[part], nil)
	}
}

// The guide, command by Command: from two bare servers to a container that fails over by the
// vote of an observer, and to what is to be done when the dead server returns.
func TestGuide(t *testing.T) {
	t.Parallel()
	all, parts := machines(t, 3), guide.Read(t, "docs/lxc.md")
	one, two := all[0], all[1]
	firstContainer(t, all, parts)
	follow(t, all, parts["6. The observer"], func() { one.shows("clsync status", `server2 +connected`) })
	for _, m := range all {
		within(t, m.name+" is well, and votes with the others", func() bool {
			out, _ := m.sh("clsync status") // its exit status tells health
			return strings.Contains(out, "Node "+m.name+" is well") && strings.Contains(out, "Voters: 3 of 3 here") && !strings.Contains(out, "does not vote")
		})
	}

	follow(t, all, parts["Maintenance"], nil)

	// Without its daemon it has no lease for long, and another server starts it.
	two.must("systemctl stop clsync")
	two.shows("lxc-info -n c1 -sH", "STOPPED")
	one.shows("lxc-info -n c1 -sH", "RUNNING")
	two.must("systemctl start clsync")
	two.shows("clsync status", "Node server2 is well")
	one.shows("clsync status", `server2 +connected`) // it is well before it has heard anybody
	one.must("clsync units handover c1 server2")
	two.shows("lxc-info -n c1 -sH", "RUNNING")

	// What it writes last nobody else has.
	must(t, two.net.Unplug(two.at))
	two.writes()
	two.off()
	off := time.Now()
	one.shows("lxc-info -n c1 -sH", "RUNNING")
	t.Logf("c1 runs on server1 %v after server2 died", time.Since(off).Round(time.Millisecond))

	must(t, two.net.Heal())
	two.on()
	two.shows("clsync conflicts list", "unit-.*unit-") // of the first time as well
	follow(t, all, slices.DeleteFunc(parts["When it returns"], func(s guide.Step) bool {
		return strings.Contains(s.Command, "/content/rootfs") // only after a split brain
	}), nil)
	two.shows("lxc-info -n c1 -sH", "STOPPED")
}

// The guide for two servers alone: what a person does when one is gone, and when both ran
// the container.
func TestGuideAlone(t *testing.T) {
	t.Parallel()
	all, parts := machines(t, 2), guide.Read(t, "docs/lxc.md")
	one, two := all[0], all[1]
	firstContainer(t, all, parts)

	// It dies while something large is on its way. A point may have a part of the file, which lands; so the whole is awaited.
	two.must("tc qdisc add dev eth0 root tbf rate 50mbit burst 256kbit latency 400ms")
	two.must("head -c 100M /dev/urandom >/var/lib/lxc/c1/rootfs/large")
	one.shows("clsync units show c1", `Pending +\d+ paths, 100\.\d MiB`)
	two.off()
	follow(t, all, parts["When a server dies"], nil)
	one.shows("lxc-info -n c1 -sH", "RUNNING")

	// It was not off for certain.
	must(t, two.net.Unplug(two.at))
	two.on()
	two.must("tc qdisc del dev eth0 root")
	two.shows("clsync units claim c1 --alone", "c1 is held here")
	two.shows("lxc-info -n c1 -sH", "RUNNING")
	two.writes()
	one.writes()
	must(t, two.net.Heal())
	follow(t, all, parts["Split brain"], nil)
	two.shows("clsync conflicts list", "unit-")
	for _, s := range parts["When it returns"] {
		if strings.HasPrefix(s.Command, "ID=") || strings.Contains(s.Command, "/content/rootfs") {
			s.Prints = "" // of another container
			two.follow(s, nil)
		}
	}
}
