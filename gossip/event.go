package gossip

import "github.com/clsync/clsync/signature"

// An Event is one of Alive, Gone, Left, Head, Found, Conflict and Stranger.
type Event interface{ event() }

// A Member is a node that memberlist believes to be alive.
type Member struct {
	ID          signature.NodeID
	Name        string
	SessionAddr string // where its TLS port should be
	Version     string
}

type (
	// Alive reports a new member, or one whose fields have changed.
	Alive struct{ Member Member }

	// Gone reports that a member does not answer or has left. It always follows an Alive.
	Gone struct {
		ID   signature.NodeID
		Name string
	}

	// Left reports that a node has said goodbye. It may come before or after its Gone.
	Left struct{ ID signature.NodeID }

	// Head tells the newest head of a tree of a node, which need not be a member.
	Head struct {
		From   signature.NodeID
		Tree   string
		Digest []byte
	}

	// Found tells where a node may be dialled, apart from the address that it advertises as a member.
	Found struct {
		ID   signature.NodeID // zero if unknown
		Addr string
	}

	// Conflict tells that a node ID is in use at a second address: a clone.
	Conflict struct {
		ID   signature.NodeID
		Name string
		Addr string // of the second one, as it gossips
		Own  bool   // the ID is ours
	}

	// Stranger reports a host whose gossip this node cannot read. It is repeated while that goes on.
	Stranger struct {
		Addr    string // without a port
		Cluster string // the name of its cluster; empty: this one's, with another key
	}
)

func (Alive) event()    {}
func (Gone) event()     {}
func (Left) event()     {}
func (Head) event()     {}
func (Found) event()    {}
func (Conflict) event() {}
func (Stranger) event() {}
