package control

import (
	"fmt"
	"net"
	"time"
)

// oneWay reports a firewall that is open in one direction only. The peer is connected, but contents
// cannot be sent or received, because one of the two nodes is too old to work around it.
func (p Peer) oneWay(now time.Time, listen string) (ps []string) {
	if !p.Connected {
		return nil
	}
	name := Escape(p.Name)
	if p.Shut != "" {
		ps = append(ps, fmt.Sprintf("Node %s is connected, and gets no contents from here: TCP %s cannot be reached (%s). Open that port there for this node, or upgrade clsync there: then one way is enough",
			name, p.ShutAddr, Escape(p.Shut)))
	}
	if p.Silent != nil && now.Sub(*p.Silent) >= problemAfter {
		_, port, err := net.SplitHostPort(listen)
		if err != nil {
			port = listen
		}
		ps = append(ps, fmt.Sprintf("Node %s is connected, and has sent no contents%s though this node asks for them. If it cannot reach this node: open TCP port %s here for it, or upgrade clsync there: then one way is enough",
			name, lasting(now, *p.Silent), port))
	}
	return ps
}
