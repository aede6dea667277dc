package e2e

import (
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// A member announces many changes of a node that is not there.
func TestBulkIsAskedFor_I1(t *testing.T) {
	t.Parallel()
	c, a, _ := rogueCluster(t)
	r := newRogue(t, c, a, "relay")
	r.connect()
	r.send(message.TypeRelay, message.Relay{Tree: "data"}.Encode()) // the node must take one too
	away := signature.Actor{Node: signature.NodeID{7}, Incarnation: 1}
	r.send(message.TypeHead, message.Head{Tree: "data", Known: signature.VersionVector{away: 5000}}.Encode())
	if got, err := message.DecodeRelay(r.await(message.TypeRelay)); err != nil || got.Tree != "data" {
		t.Errorf("%+v, %v", got, err)
	}
}
