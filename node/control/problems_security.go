package control

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// TreeTop is the key in About.Trees for the octal mode of the top folder. It is not a setting.
const TreeTop = "top"

// newFor is how long status mentions a newly admitted node.
const newFor = 7 * 24 * time.Hour

func (s *Status) notice(format string, args ...any) {
	s.Notices = append(s.Notices, fmt.Sprintf(format, args...))
}

// securityNotices reports what does not hinder replication but may give somebody more rights than was meant.
func (s *Status) securityNotices(now time.Time) {
	allNew := !slices.ContainsFunc(s.Peers, func(p Peer) bool { return p.About == nil })
	for _, p := range s.Peers {
		name := Escape(p.Name)
		if p.FirstSeen != nil && now.Sub(*p.FirstSeen) < newFor {
			s.notice("Node %s is new since %s. If it is not yours, change the cluster key, and: clsync nodes remove --force %s", name, p.FirstSeen.UTC().Format("2006-01-02 15:04 MST"), p.ID)
		}
		if p.About == nil || s.Node.About == nil {
			continue
		}
		observes := len(p.About.Trees) == 0 && s.Quorum != nil && slices.Contains(s.Quorum.Voters, p.Name)
		if allNew && observes && !p.ObserverKey {
			s.notice("Node %s only votes, yet has the cluster key, which opens all trees. Put an observer key in its place there, then change the cluster key. To make one: clsync keygen --observer -o observer.key", name)
		}
		for _, tree := range slices.Sorted(maps.Keys(s.Node.About.Trees)) {
			here, there := s.Node.About.Trees[tree][TreeTop], p.About.Trees[tree][TreeTop]
			if opensMore(here, there) {
				s.notice("The top folder of tree %s has mode %s here and %s on node %s: what it hides there is open here. That mode is not replicated; set it with chmod", tree, here, there, name)
			}
		}
	}
}

// opensMore tells whether one mode lets a group or everybody into a folder, and the other does not.
func opensMore(mode, than string) bool {
	m, err := strconv.ParseUint(mode, 8, 12)
	o, other := strconv.ParseUint(than, 8, 12)
	return err == nil && other == nil && m&^o&0o011 != 0
}
