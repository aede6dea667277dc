package control

import (
	"maps"
	"slices"
	"strings"
)

// TreeStops is the key in About.Trees that says why a tree is stopped. It is not a setting.
const TreeStops = "stopped"

// configProblems reports keys, settings and tree names that must be the same on all nodes but differ.
func (s *Status) configProblems() {
	if s.Node.About == nil {
		return
	}
	own := *s.Node.About
	for _, p := range s.Peers {
		if !p.Connected || p.About == nil {
			continue
		}
		s.keysDiffer(own.Keys, p)
		s.settingsDiffer("", own.Settings, p, p.About.Settings)
		for _, tree := range slices.Sorted(maps.Keys(own.Trees)) {
			if theirs, both := p.About.Trees[tree]; both {
				if why := theirs[TreeStops]; why != "" {
					s.problem("Tree %s is stopped on node %s (%s). For advice, run there: clsync status", tree, Escape(p.Name), why)
				}
				s.settingsDiffer("Tree "+tree+": ", own.Trees[tree], p, theirs)
			}
		}
	}
	s.treesDiffer()
}

// keysDiffer reports a change of the cluster key that has not reached all nodes. No node can know
// which of two keys is the old one.
func (s *Status) keysDiffer(own []string, p Peer) {
	without := func(all, of []string) []string {
		return slices.DeleteFunc(slices.Clone(all), func(k string) bool { return slices.Contains(of, k) })
	}
	name := Escape(p.Name)
	if ours := without(own, p.About.Keys); len(ours) > 0 {
		s.problem("Node %s does not have cluster key %s yet, which this node accepts. If that is the new one, add it to %s there; if it is the old one, take it out here; then there or here: systemctl reload clsync",
			name, strings.Join(ours, ", "), or(s.KeyFile, "cluster.key"))
	}
	if theirs := without(p.About.Keys, own); len(theirs) > 0 {
		s.problem("This node does not have cluster key %s yet, which node %s accepts. If that is the new one, add it to %s here; if it is the old one, take it out there; then here or there: systemctl reload clsync",
			Escape(strings.Join(theirs, ", ")), name, or(s.KeyFile, "cluster.key"))
	}
}

func (s *Status) settingsDiffer(of string, own map[string]string, p Peer, theirs map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(own)) {
		other, has := theirs[key] // another release may not know the key
		if !has || other == own[key] || key == TreeStops || key == TreeTop {
			continue
		}
		if of == "" {
			of = "Setting "
		}
		s.problem("%s%s is %s here and %s on node %s, and must be the same on all nodes. Change it in clsync.toml where it is wrong, and there: systemctl restart clsync",
			of, key, truncate(own[key]), truncate(other), Escape(p.Name))
	}
}

// truncate cuts a long value short.
func truncate(value string) string {
	const most = 120
	if len(value) <= most {
		return value
	}
	return strings.ToValidUTF8(value[:most], "") + "..."
}

// treesDiffer reports mistyped tree names, on both sides: a node has a tree that no other has, and
// lacks one that others have. While the trees of a peer are unknown, it reports nothing.
func (s *Status) treesDiffer() {
	type holder struct {
		name  string
		trees map[string]map[string]string
	}
	self := holder{s.Node.Name, s.Node.About.Trees}
	all := []holder{self}
	for _, p := range s.Peers {
		if p.About == nil {
			return
		}
		all = append(all, holder{p.Name, p.About.Trees})
	}
	count := map[string]int{}
	for _, h := range all {
		for tree := range h.trees {
			count[tree]++
		}
	}
	// lonely returns the trees that only h has; lacking returns the trees of another node that h lacks.
	lonely := func(h holder) (trees []string) {
		for tree := range h.trees {
			if count[tree] == 1 {
				trees = append(trees, tree)
			}
		}
		slices.Sort(trees)
		return trees
	}
	lacking := func(h, of holder) (trees []string) {
		for tree := range of.trees {
			if _, has := h.trees[tree]; !has {
				trees = append(trees, tree)
			}
		}
		slices.Sort(trees)
		return trees
	}
	const advice = "Is it the same one? A tree has one name on all nodes: where it is wrong, mend name = of its [[tree]] in clsync.toml, and there: systemctl restart clsync"
	names := func(trees []string) string { return Escape(strings.Join(trees, ", ")) }
	for _, h := range all[1:] {
		own, theirs := lonely(self), lonely(h)
		switch there, here := lacking(self, h), lacking(h, self); {
		case len(own) > 0 && len(there) > 0:
			s.problem("Tree %s is on no other node, and node %s has %s, which is not here. %s", names(own), Escape(h.name), names(there), advice)
		case len(theirs) > 0 && len(here) > 0:
			s.problem("Tree %s is on node %s alone, which does not have %s. %s", names(theirs), Escape(h.name), names(here), advice)
		}
	}
}
