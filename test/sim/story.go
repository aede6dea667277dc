package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

// A story is what users and the world do, in words. testdata/README says which.

// tell plays a story with three nodes, by one of many schedules. In the first of them
// nothing fails by itself.
func tell(text string, schedule uint64, trace *strings.Builder) (s *sim) {
	rng := rand.New(rand.NewPCG(schedule, 4))
	s = newSim(history{nodes: 3}, rng, trace)
	s.calm = schedule == 0
	s.asTold = s.calm
	defer s.caught()
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			s.say("# %s", strings.TrimSpace(line))
			s.act(words, rng)
			s.calm = schedule == 0
		}
	}
	return s
}

// ending says what each node has done, and holds.
func (s *sim) ending() string {
	var b strings.Builder
	for _, n := range s.nodes {
		c := n.core.Counters()
		fmt.Fprintf(&b, "n%d made %d, decided %d, received %d\n", n.id, c.VersionsMade-c.Verdicts, c.Verdicts, c.ContentsReceived)
		for _, p := range n.disk.all() {
			at := n.disk.names[p]
			fmt.Fprintf(&b, "   %s %s %o %s", p, at.kind, at.mode, at.content)
			for _, q := range n.disk.links(at) {
				if q != p {
					fmt.Fprintf(&b, " = %s", q)
				}
			}
			b.WriteByte('\n')
		}
		if kept := slices.Sorted(maps.Keys(n.store)); len(kept) > 0 {
			fmt.Fprintf(&b, "   keeps %s\n", strings.Join(kept, ", "))
		}
	}
	return strings.ReplaceAll(b.String(), " \n", "\n")
}

func (s *sim) act(words []string, rng *rand.Rand) {
	number := func(i int) (n int) {
		if _, err := fmt.Sscan(words[i], &n); err != nil {
			panic(err)
		}
		return n
	}
	switch words[0] {
	case "-":
		for i := rng.IntN(60); i > 0 && s.one(rng); i-- {
		}
		return
	case "run": // for so many milliseconds
		for end := s.now.Add(time.Duration(number(1)) * time.Millisecond); s.now.Before(end) && s.one(rng); {
		}
		return
	case "settle":
		s.settle(rng)
		return
	case "cut":
		s.disconnect(number(1), number(2))
		l, _ := s.link(number(1), number(2))
		l.cut = true
		return
	case "expel":
		s.remove(s.nodes[number(1)], number(2))
		return
	case "join":
		s.join()
		return
	case "kill":
		s.nodes[number(1)].dying = true
		return
	case "down":
		if n := s.nodes[number(1)]; !n.down {
			n.crash()
		}
		return
	case "deaf":
		s.nodes[number(1)].deaf = true
		return
	case "block":
		s.nodes[number(1)].blocked[signature.Path(words[2])] = true
		return
	case "clock":
		d, err := time.ParseDuration(words[2])
		if err != nil {
			panic(err)
		}
		s.nodes[number(1)].clock.step(d)
		return
	case "copy": // from the first node to the second, by other means
		from, to, p := s.nodes[number(1)], s.nodes[number(2)], signature.Path(words[3])
		if at := from.disk.names[p]; at != nil && to.disk.names[p] == nil && to.disk.hasParent(p) {
			m := to.disk.make(at.kind, at.mode, at.content)
			s.place(to, p, m)
			m.mtime = at.mtime
		}
		return
	}
	n, p := s.nodes[number(0)], signature.Path(words[2])
	d := n.disk
	at := d.names[p]
	if n.down || words[1] != "mkdir" && words[1] != "write" && words[1] != "symlink" && at == nil || !d.hasParent(p) {
		return // this schedule has gone another way
	}
	switch words[1] {
	case "write":
		if at == nil || at.kind == signature.File {
			s.write(n, p, s.fresh())
		}
	case "mkdir":
		if at == nil {
			s.place(n, p, d.make(signature.Folder, 0o755, ""))
		}
	case "symlink":
		if at == nil {
			s.place(n, p, d.make(signature.Symlink, 0, s.fresh()))
		}
	case "remove":
		s.vacate(n, p)
	case "rename":
		s.rename(n, p, signature.Path(words[3]))
	case "link":
		if q := signature.Path(words[3]); at.kind != signature.Folder && d.names[q] == nil && d.hasParent(q) {
			s.place(n, q, at)
		}
	case "chmod":
		if at.kind != signature.Symlink {
			s.chmod(n, p)
		}
	case "touch":
		s.touch(n, p, 0)
	default:
		panic(words[1])
	}
}
