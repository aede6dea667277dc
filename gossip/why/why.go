// Package why names the reasons why a seed cannot be joined. It is separate because status
// needs them on all systems, and gossip builds only on Linux.
package why

// A Cause is why a seed cannot be joined, in a word for programs.
type Cause string

const (
	NoSuchHost   Cause = "no-such-host"
	NoRoute      Cause = "no-route"
	Refuses      Cause = "refused"       // nobody listens there
	Silent       Cause = "no-answer"     // a firewall, or a server that is off
	OtherKey     Cause = "other-key"     // of this cluster by its name, with another key
	OtherCluster Cause = "other-cluster" // of a cluster with another name
	NoGossip     Cause = "no-gossip"     // somebody answers, and does not speak this protocol
	Unclear      Cause = "unclear"
)
