package lxc

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// A step is one command of docs/lxc.md, the servers it is meant for, and what it prints.
type step struct {
	servers []string
	command string
	prints  string
}

var (
	prompt  = regexp.MustCompile(`^(server\d)# (.*)`)
	aServer = regexp.MustCompile(`server\d`)
)

// guide reads the commands of docs/lxc.md, by heading. Those without a prompt are for the
// servers that the paragraph before them names.
func guide(t testing.TB) map[string][]step {
	t.Helper()
	text, err := os.ReadFile("../../docs/lxc.md")
	must(t, err)
	steps := map[string][]step{}
	heading, paragraph := "", ""
	for block := range strings.SplitSeq(string(text), "\n\n") {
		if !strings.HasPrefix(block, "    ") {
			if strings.HasPrefix(block, "#") {
				heading = strings.TrimLeft(block, "# ")
			}
			paragraph = block
			continue
		}
		indent := block[:len(block)-len(strings.TrimLeft(block, " "))]
		lines := strings.Split(strings.TrimRight(strings.ReplaceAll("\n"+block, "\n"+indent, "\n")[1:], "\n"), "\n")
		if prompt.MatchString(lines[0]) {
			steps[heading] = append(steps[heading], prompted(lines)...)
			continue
		}
		servers := aServer.FindAllString(strings.ReplaceAll(paragraph, "both servers", "server1 server2"), -1)
		slices.Sort(servers)
		servers = slices.Compact(servers)
		for _, l := range lines {
			steps[heading] = append(steps[heading], step{servers: servers, command: l})
		}
	}
	return steps
}

// prompted reads commands with what they read and print.
func prompted(lines []string) (all []step) {
	here := false
	for _, l := range lines {
		m := prompt.FindStringSubmatch(l)
		switch {
		case here:
			all[len(all)-1].command += "\n" + l
			here = l != "E"
		case m != nil:
			all, here = append(all, step{servers: m[1:2], command: m[2]}), strings.HasSuffix(m[2], "<<'E'")
		default:
			all[len(all)-1].prints += l + "\n"
		}
	}
	return all
}

var anUnit = regexp.MustCompile(`[KMG]iB`)

// printed is the pattern of what a command prints: numbers, times and digests differ, lines
// may be broken elsewhere, and "..." stands for more.
func printed(text string) *regexp.Regexp {
	var words []string
	for _, w := range strings.Fields(text) {
		switch {
		case w == "...":
			w = `.*`
		case w == "-": // a time that has not begun
			w = `(-|\S+ s)`
		case strings.Contains(w, "iB"):
			w = anUnit.ReplaceAllString(regexp.QuoteMeta(w), `[KMG]?i?B`)
		case strings.ContainsAny(aServer.ReplaceAllString(strings.ReplaceAll(w, "c1", ""), ""), "0123456789"):
			w = `\S+`
		default:
			w = regexp.QuoteMeta(w)
		}
		words = append(words, w)
	}
	return regexp.MustCompile("(?s)" + strings.Join(words, `\s+`))
}

// Commands that cannot run on these machines, or need not.
var (
	elsewhere = regexp.MustCompile(`^(make build|apt-get install .*)$`)
	copies    = regexp.MustCompile(`^scp -p (\S+) root@(server\d):(\S+)$`)
	// What only looks, or is refused, may have to be done again: the guide says "soon".
	looking = regexp.MustCompile(`^(clsync (status|verify|units (list|show)|conflicts list)|lxc-info|tail|diff)\b`)
)

// follow runs the commands of one part of the guide, in order. What is for several servers
// is done on one after the other; between is called in between.
func follow(t testing.TB, all []*machine, steps []step, between func()) {
	t.Helper()
	if len(steps) == 0 {
		t.Fatal("docs/lxc.md has no such part any more")
	}
	find := func(name string) *machine {
		return all[slices.IndexFunc(all, func(m *machine) bool { return m.name == name })]
	}
	for i := 0; i < len(steps); {
		end := i + 1
		for end < len(steps) && len(steps[i].servers) > 1 && slices.Equal(steps[end].servers, steps[i].servers) {
			end++
		}
		for j, name := range steps[i].servers {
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
func (m *machine) follow(s step, find func(string) *machine) {
	m.t.Helper()
	began := time.Now()
	defer func() {
		m.t.Logf("%s# %s (%v)", m.name, strings.SplitN(s.command, "\n", 2)[0], time.Since(began).Round(time.Millisecond))
	}()
	if elsewhere.MatchString(s.command) {
		return
	}
	if c := copies.FindStringSubmatch(s.command); c != nil { // there is no sshd
		other, file := find(c[2]), "/root/"+filepath.Base(c[1])
		m.must("cp -p " + c[1] + " /root")
		must(m.t, os.Rename(m.dir+file, other.dir+file))
		other.must("mv " + file + " " + c[3])
		return
	}
	if strings.HasPrefix(s.command, "ID=") { // the guide's is an example
		out := m.must("clsync conflicts list")
		m.said = "ID=" + strings.Fields(strings.Split(out, "\n")[1])[0] + "\n"
		return
	}
	want := printed(s.prints)
	if !looking.MatchString(s.command) && !strings.HasPrefix(s.prints, "clsync: ") {
		run := s.command
		if strings.HasPrefix(run, "clsync conflicts diff") { // 1 says that they differ
			run += " || [ $? = 1 ]"
		}
		if out := m.must(m.said + run); !want.MatchString(out) {
			m.t.Errorf("%s# %s prints\n%s\nand not as in the guide\n%s", m.name, s.command, out, s.prints)
		}
		return
	}
	m.shows(m.said+s.command, want.String())
}

// shows waits until a command prints what matches a pattern.
func (m *machine) shows(command, pattern string) {
	m.t.Helper()
	want, out := regexp.MustCompile("(?s)"+pattern), ""
	defer func() {
		if m.t.Failed() {
			m.t.Logf("%s\n%s", out, m.logs())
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
func firstContainer(t testing.TB, all []*machine, parts map[string][]step) {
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

// The guide, command by command: from two bare servers to a container that fails over by the
// vote of an observer, and to what is to be done when the dead server returns.
func TestGuide(t *testing.T) {
	t.Parallel()
	all, parts := machines(t, 3), guide(t)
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
	follow(t, all, slices.DeleteFunc(parts["When it returns"], func(s step) bool {
		return strings.Contains(s.command, "/content/rootfs") // only after a split brain
	}), nil)
	two.shows("lxc-info -n c1 -sH", "STOPPED")
}

// The guide for two servers alone: what a person does when one is gone, and when both ran
// the container.
func TestGuideAlone(t *testing.T) {
	t.Parallel()
	all, parts := machines(t, 2), guide(t)
	one, two := all[0], all[1]
	firstContainer(t, all, parts)

	// It dies while something large is on its way.
	two.must("tc qdisc add dev eth0 root tbf rate 50mbit burst 256kbit latency 400ms")
	two.must("head -c 100M /dev/urandom >/var/lib/lxc/c1/rootfs/large")
	one.shows("clsync units show c1", `Pending +\d+ paths, \S+ MiB`)
	two.must("tc qdisc del dev eth0 root")
	two.off()
	follow(t, all, parts["When a server dies"], nil)
	one.shows("lxc-info -n c1 -sH", "RUNNING")

	// It was not off for certain.
	must(t, two.net.Unplug(two.at))
	two.on()
	two.shows("clsync units claim c1 --alone", "c1 is held here")
	two.shows("lxc-info -n c1 -sH", "RUNNING")
	two.writes()
	one.writes()
	must(t, two.net.Heal())
	follow(t, all, parts["Split brain"], nil)
	two.shows("clsync conflicts list", "unit-")
	for _, s := range parts["When it returns"] {
		if strings.HasPrefix(s.command, "ID=") || strings.Contains(s.command, "/content/rootfs") {
			s.prints = "" // of another container
			two.follow(s, nil)
		}
	}
}
