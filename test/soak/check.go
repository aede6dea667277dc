package soak

import (
	"fmt"
	"maps"
	"path"
	"slices"
)

// Check judges a record: each group of views that stand together was taken at rest, of
// all nodes, and everything before it counts. What it returns is empty if all is well;
// otherwise a line for each thing that is not, with the promise that it breaks.
//
//	I1  the views of one rest are the same
//	I2  each content is shown somewhere, or in a conflict store, or was replaced by
//	    somebody who had it before them
//	I5  no state is shown that somebody had before them and replaced
func Check(record []Line) []string {
	c := checker{put: map[State]bool{}, taken: map[State]string{}, replaced: map[State]bool{}, from: map[State]State{},
		takes: map[State]int{}, renamed: map[string][]string{}}
	var rest []Line
	for i, l := range record {
		if l.View != nil {
			rest = append(rest, l)
			if i == len(record)-1 || record[i+1].View == nil {
				c.judge(rest)
				rest = nil
			}
			continue
		}
		if l.Op != nil {
			c.did(l.Node, *l.Op)
		}
	}
	return c.wrong
}

type checker struct {
	put      map[State]bool
	taken    map[State]string // by whom
	replaced map[State]bool   // taken, with another content put in its place
	from     map[State]State  // of what was moved
	takes    map[State]int
	renamed  map[string][]string // the new names of a folder
	wrong    []string
}

func (c *checker) say(format string, args ...any) {
	c.wrong = append(c.wrong, fmt.Sprintf(format, args...))
}

func (c *checker) did(node string, op Op) {
	for _, s := range op.Took {
		c.taken[s] = node
		c.takes[s]++
		if !op.Move && len(op.Puts) > 0 {
			c.replaced[s] = true
		}
	}
	for i, s := range op.Puts {
		if c.put[s] {
			c.say("the record is no good: %s puts %q a second time at %q", node, s.Sum, s.Path)
		}
		c.put[s] = true
		if op.Move && i < len(op.Took) {
			c.from[s] = op.Took[i]
		}
	}
	if op.From != "" {
		c.renamed[op.From] = append(c.renamed[op.From], op.To)
	}
}

// newNames returns the paths that a file gets if it goes along with each rename of its folder. No name is given twice, so this ends.
func (c *checker) newNames(file string) (names []string) {
	for _, folder := range c.renamed[path.Dir(file)] {
		name := path.Join(folder, path.Base(file))
		names = append(append(names, name), c.newNames(name)...)
	}
	return names
}

func (c *checker) judge(views []Line) {
	first := views[0]
	kept := map[string]bool{}
	for _, v := range views {
		c.same(first, v)
		for path, sum := range v.View.Sums {
			kept[sum] = true
			if by, ok := c.taken[State{path, sum}]; ok {
				c.say("I5: %s shows %q at %q, which %s had replaced there", v.Node, sum, path, by)
			}
		}
		for _, sum := range v.View.Store {
			kept[sum] = true
		}
	}
	for s := range c.put {
		if _, gone := c.taken[s]; gone || kept[s.Sum] || c.overtaken(s) || c.takenUnderNewName(s) {
			continue
		}
		c.say("I2: %q, put at %q and replaced by nobody who had it, is nowhere", s.Sum, s.Path)
	}
	slices.Sort(c.wrong)
	c.wrong = slices.Compact(c.wrong)
}

// overtaken tells whether what was moved had been replaced, by somebody who had it,
// where it came from: a change that was landing in a folder goes along with the folder
// when that is renamed at this moment, and replaces it there. A deletion or a move does so only
// on a peer that renames the whole folder before it has heard of them.
func (c *checker) overtaken(s State) bool {
	for from, ok := c.from[s]; ok; from, ok = c.from[from] {
		if c.replaced[from] || c.takes[from] > 1 && slices.Contains(c.newNames(from.Path), s.Path) {
			return true
		}
		s = from
	}
	return false
}

// takenUnderNewName tells whether such a peer has moved a new content along, and somebody who had it there has taken it.
func (c *checker) takenUnderNewName(s State) bool {
	return slices.ContainsFunc(c.newNames(s.Path), func(to string) bool { return c.takes[State{to, s.Sum}] > 0 && !c.put[State{to, s.Sum}] })
}

func (c *checker) same(a, b Line) {
	const most = 20
	paths := map[string]bool{}
	for _, v := range []Line{a, b} {
		for p := range v.View.Shows {
			paths[p] = true
		}
	}
	n := 0
	for _, p := range slices.Sorted(maps.Keys(paths)) {
		va, vb := a.View.Shows[p], b.View.Shows[p]
		if va == vb {
			continue
		}
		if n++; n <= most {
			c.say("I1: %q is %q on %s and %q on %s", p, or(va), a.Node, or(vb), b.Node)
		}
	}
	if n > most {
		c.say("I1: and %d more paths of %s and %s", n-most, a.Node, b.Node)
	}
}

func or(s string) string {
	if s == "" {
		return "nothing"
	}
	return s
}
