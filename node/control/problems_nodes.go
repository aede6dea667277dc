package control

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/gossip/why"
	"github.com/clsync/clsync/signature"
)

// Values of Refused.Kind: why this node refused another (Refused...), or another refuses this node
// (Refuses...). For any other reason Kind is empty.
const (
	RefusedOtherKey   = "other-key"       // a known name, with another key than before
	RefusedRemoved    = "removed"         // it was removed here
	RefusedStranger   = "stranger"        // it has another cluster key, or another name of the cluster
	RefusedCluster    = "other-cluster"   // it reports another name of the cluster
	RefusesRemoved    = "removed-us"      // it has removed this node
	RefusesOtherKey   = "other-key-of-us" // it knows another key under this node's name
	RefusesStranger   = "stranger-to-us"  // it does not accept this node's cluster key
	RefusesUs         = "refuses-us"      // for another reason
	RefusedClone      = "clone"           // its key is in use twice
	RefusedNotListed  = "not-listed"      // it is new, and only known nodes are admitted
	removedRunsForMin = 10 * time.Minute  // how long a removed node may keep running before that is a problem
)

// nodeProblems reports the nodes that are disconnected or refused, and why.
func (s *Status) nodeProblems(now time.Time) {
	settled := time.Duration(s.Node.UptimeSeconds)*time.Second >= problemAfter
	seeds := map[string]bool{} // hosts already reported as seeds
	if settled {
		s.seedProblems(seeds)
	}
	reported := map[string]bool{} // nodes already reported as refused
	by := map[string][]string{}
	for _, r := range s.Refused {
		reported[r.ID] = true
		if r.Kind == RefusedOtherKey {
			reported[r.Name] = true // this also explains why the name's former owner is disconnected
		}
		if r.Kind == RefusesRemoved || r.Kind == RefusesOtherKey {
			by[r.Kind] = append(by[r.Kind], or(Escape(r.Name), hostOf(r.Addr)))
			continue
		}
		if r.ID == "" {
			reported[s.onlyAt(hostOf(r.Addr))] = true
			if seeds[hostOf(r.Addr)] {
				continue
			}
		}
		if text := s.refusal(r); text != "" {
			s.problem("%s", text)
		}
	}
	delete(reported, "")
	s.refusedBy(by)
	for _, p := range s.Peers {
		switch {
		case p.Connected && p.Apart != "":
			s.problem("Node %s is connected, and no tree is replicated with it: %s", Escape(p.Name), p.Apart)
		case p.Connected:
			s.Problems = append(s.Problems, p.withoutContents(now, s.Node.Listen)...)
		case !settled || now.Sub(p.Since) < problemAfter || reported[p.ID] || reported[p.Name]:
		case p.Stalls:
			s.problem("Node %s is heard by gossip, and not connected%s: %s accepts a connection, and then does not answer. %s", Escape(p.Name), lasting(now, p.Since), p.Addr, stallAdvice)
		case p.Heard:
			s.problem("Node %s is heard by gossip, but its %s cannot be reached by TCP%s%s. Open that port on the way from here to there",
				Escape(p.Name), or(p.Addr, "address"), lasting(now, p.Since), because(p.LastError))
		default:
			s.problem("Node %s has not been connected%s%s. Look whether clsync runs there and whether %s can be reached from here. If it is gone for good: clsync nodes remove %s",
				Escape(p.Name), lasting(now, p.Since), because(p.LastError), or(p.Addr, "it"), signature.ShellWord(p.Name))
		}
	}
}

// onlyAt returns the ID of the node at a host, if only one is known there.
func (s *Status) onlyAt(host string) (id string) {
	for _, p := range s.Peers {
		if host != "" && hostOf(p.Addr) == host {
			if id != "" {
				return ""
			}
			id = p.ID
		}
	}
	return id
}

// seedProblems reports seeds that do not lead to this cluster. Once this node has peers, a seed that
// merely does not answer is no problem: it may be a removed node.
func (s *Status) seedProblems(reported map[string]bool) {
	var bad, advice []string
	connected := slices.ContainsFunc(s.Peers, func(p Peer) bool { return p.Connected })
	for _, seed := range s.Seeds {
		wrong := false
		switch why.Cause(seed.Cause) {
		case "":
			continue
		case why.OtherKey, why.OtherCluster:
			if len(s.Peers) > 0 && slices.ContainsFunc(s.Refused, func(r Refused) bool { return slices.Contains(seed.Hosts, hostOf(r.Addr)) }) {
				continue // reported as refused
			}
			wrong = true
			for _, host := range seed.Hosts {
				reported[host] = true
			}
		case why.NoSuchHost, why.NoGossip:
			wrong = !connected
		}
		if !wrong && len(s.Peers) > 0 {
			continue
		}
		bad = append(bad, "seed "+Escape(seed.Addr)+" "+seedReason(seed.Reason))
		if m := s.seedAdvice(why.Cause(seed.Cause)); m != "" && !strings.Contains(strings.Join(advice, "\n"), m) {
			advice = append(advice, m)
		}
	}
	if len(bad) == 0 {
		return
	}
	what := "This node has found no other: "
	if len(s.Peers) > 0 {
		what = "Not all seeds lead to this cluster: "
	}
	s.problem("%s%s. %s", what, strings.Join(bad, "; "), strings.Join(advice, ". "))
}

// seedReason puts a reason such as "no such host" in parentheses, so that it can follow "seed ADDRESS".
func seedReason(reason string) string {
	if strings.HasPrefix(reason, "no ") || strings.HasPrefix(reason, "its ") {
		return "(" + reason + ")"
	}
	return reason
}

func (s *Status) seedAdvice(c why.Cause) string {
	switch c {
	case why.OtherKey:
		return s.keyAdvice()
	case why.OtherCluster:
		return fmt.Sprintf("Nodes of one cluster have the same name for it: here it is cluster = %q in clsync.toml. Where that is changed: systemctl restart clsync", s.Node.Cluster)
	case why.NoSuchHost, why.NoGossip:
		return "Mend seeds in clsync.toml, then: systemctl reload clsync"
	case why.Refuses:
		return "Where clsync does not run yet, start it: systemctl start clsync"
	}
	return "Look whether that server is up, and whether its firewall lets this one through: TCP and UDP for gossip, TCP for files"
}

func (s *Status) keyAdvice() string {
	return fmt.Sprintf("Copy the key file (%s) from the node that is right to the other, and there: systemctl reload clsync", or(s.KeyFile, "cluster.key"))
}

// refusedBy reports the nodes that refuse this one. nodes maps a Refused.Kind to their names.
func (s *Status) refusedBy(nodes map[string][]string) {
	which := func(names []string) string {
		if len(names) == 1 {
			return "node " + names[0]
		}
		return "nodes " + strings.Join(names, ", ")
	}
	if names := nodes[RefusesRemoved]; len(names) > 0 {
		dir := or(s.StateDir, "/var/lib/clsync")
		s.problem("This node was removed from the cluster, by %s. To bring it back, as a new one, here: systemctl stop clsync; mv %s; systemctl start clsync. To end it: systemctl disable --now clsync",
			which(names), signature.ShellQuote(dir, dir+".old"))
	}
	if names := nodes[RefusesOtherKey]; len(names) > 0 {
		s.problem("The name of this node, %s, is that of another server for %s. If this one was installed anew, there: clsync nodes remove %s. If there are two, give one of them a name of its own (name = in clsync.toml), and there: systemctl restart clsync",
			Escape(s.Node.Name), which(names), signature.ShellWord(s.Node.Name))
	}
}

// refusal explains a refused connection and what to do about it. It returns "" if that is no problem yet.
func (s *Status) refusal(r Refused) string {
	const rename = "give it a name of its own (name = in clsync.toml there), and there: systemctl restart clsync"
	name, at := Escape(r.Name), hostOf(r.Addr)
	var known *Peer // the peer admitted under that name, or known at that host
	for i, p := range s.Peers {
		if p.Name == r.Name && p.ID != r.ID || r.Name == "" && at != "" && hostOf(p.Addr) == at {
			known = &s.Peers[i]
		}
	}
	host := "A host at " + at
	if r.Name != "" {
		host = "Node " + name + " at " + at
	} else if known != nil {
		host = "Node " + Escape(known.Name) + " at " + at
	}
	switch r.Kind {
	case RefusedOtherKey:
		switch {
		case r.Name == s.Node.Name:
			return fmt.Sprintf("Another server, at %s, was refused: it has the name of this node, %s. If that one is new, %s", at, name, rename)
		case known != nil && known.Connected:
			return fmt.Sprintf("Two servers have the name %s: the one at %s is let in, the one at %s was refused. For the second, %s", name, known.Addr, at, rename)
		}
		return fmt.Sprintf("%s was refused: it has another key than the %s that is known here. If it was installed anew, here: clsync nodes remove %s. If it is another server, %s",
			host, name, signature.ShellWord(r.Name), rename)
	case RefusedRemoved:
		if r.Since.Sub(r.First) < removedRunsForMin {
			return "" // operators remove a node first and switch it off later
		}
		return fmt.Sprintf("%s was refused: it was removed from the cluster, and still runs. To end it, there: systemctl disable --now clsync. To have it back, its own clsync status says how", host)
	case RefusedStranger:
		return fmt.Sprintf("%s was refused: it has another cluster key than this node, or another name of the cluster. If it belongs to cluster %s, %s", host, Escape(s.Node.Cluster), lower(s.keyAdvice()))
	case RefusedCluster:
		return fmt.Sprintf("%s was refused: it is of cluster %s, and here the cluster is %s. If they are one, both have the same cluster = in clsync.toml. If not, take this node out of seeds there, and if it is known there: clsync nodes remove %s",
			host, r.Reason, Escape(s.Node.Cluster), signature.ShellWord(s.Node.Name))
	case RefusesStranger:
		return fmt.Sprintf("%s does not accept the cluster key of this node. %s", host, s.keyAdvice())
	case RefusesUs:
		if r.Since.Sub(r.First) < problemAfter {
			return "" // it may have been dropped, or be starting
		}
		return fmt.Sprintf("%s refuses this node: %s", host, r.Reason)
	case RefusedClone, RefusedNotListed:
		return fmt.Sprintf("%s was refused: %s", host, r.Reason)
	}
	return fmt.Sprintf("Node %s at %s was refused%s: %s. If you know it, set that right there; if you do not, find out who it is",
		name, r.Addr, times(r.Count), r.Reason)
}

func lower(s string) string { return strings.ToLower(s[:1]) + s[1:] }

func or(s, instead string) string {
	if s == "" {
		return instead
	}
	return s
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// stallAdvice is for an address that accepts connections and then does not answer.
const stallAdvice = "Large packets may get lost on the way, as in a tunnel or with jumbo frames. Lower the MTU on both nodes, or raise it between them"

// withoutContents reports a peer that is connected, although contents cannot be sent or received.
func (p Peer) withoutContents(now time.Time, listen string) (ps []string) {
	name, upgrade := Escape(p.Name), ""
	if p.About == nil { // the first release cannot work around a firewall that is open in one direction only
		upgrade = ", or upgrade clsync there: then one way is enough"
	}
	switch {
	case p.Stalls:
		ps = append(ps, fmt.Sprintf("Node %s is connected, and gets no contents from here: %s accepts a connection, and then does not answer. %s", name, p.SendAddr, stallAdvice))
	case p.SendError != "":
		ps = append(ps, fmt.Sprintf("Node %s is connected, and gets no contents from here: TCP %s cannot be reached (%s). Open that port there for this node%s",
			name, p.SendAddr, Escape(p.SendError), upgrade))
	}
	if p.NoContentSince != nil && now.Sub(*p.NoContentSince) >= problemAfter {
		advice := "For advice, run there: clsync status"
		if p.About == nil { // its own status does not name the cause
			_, port, err := net.SplitHostPort(listen)
			if err != nil {
				port = listen
			}
			advice = "If it cannot reach this node: open TCP port " + port + " here for it" + upgrade
		}
		ps = append(ps, fmt.Sprintf("Node %s is connected, and has sent no contents%s though this node asks for them. %s", name, lasting(now, *p.NoContentSince), advice))
	}
	return ps
}
