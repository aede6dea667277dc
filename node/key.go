package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/trust"
)

// A running node needs no key file, so its loss would show only at the next start, perhaps months later.
// The file is not written again: deleting it before a restart is how a clone becomes a node of its own.

const checkKeyEvery = 10 * time.Second

// watchKey keeps keyProblem current until ctx ends. Status does not read the file, since its disk may hang.
func (n *Node) watchKey(ctx context.Context) {
	for last := ""; shell.Sleep(ctx, clock.OnBeat(checkKeyEvery)); {
		problem := keyProblem(n.Config().NodeKey(), n.key, n.name)
		if problem != "" && problem != last {
			n.log.Error("the node's key is not as at the start", "problem", problem)
		}
		last = problem
		n.keyProblem.Store(&problem)
	}
}

// keyProblem says why the next start would not find that key, or returns "". An error that may pass is no problem.
func keyProblem(path string, key ed25519.PrivateKey, name string) string {
	switch stored, err := trust.ReadNodeKey(path); {
	case errors.Is(err, trust.ErrKeyFile):
		return fmt.Sprintf("This node would not start again: %v", err)
	case errors.Is(err, fs.ErrNotExist), err == nil && !stored.Equal(key):
		return fmt.Sprintf("The key of this node, %s, was deleted or replaced. After a restart the others would refuse it. "+
			"Put that file back. Or go on as a new node, here: systemctl restart clsync. Then on another: clsync nodes remove %s", path, signature.ShellWord(name))
	}
	return ""
}
