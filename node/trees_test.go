package node

import (
	"errors"
	"testing"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/tree"
)

func TestCommandsWaitOnlyForTreesThatStart(t *testing.T) {
	opening, open := &tree.Tree{Tree: &shell.Tree{}}, &tree.Tree{Tree: &shell.Tree{}}
	open.Opened.Store(true)
	for _, tt := range []struct {
		name     string
		slot     *slot
		starting bool
	}{
		{"before the node runs", nil, true},
		{"before its first run", &slot{}, true},
		{"opening its index", &slot{tree: opening}, true},
		{"open", &slot{tree: open}, false},
		{"failed, and tried again", &slot{tree: opening, err: errors.New("no state folder")}, false},
	} {
		n := Node{cfg: &config.Config{Trees: []config.Tree{{Name: "data"}}}, trees: map[string]*slot{"data": tt.slot}}
		if got := n.anyStarting(named("")); got != tt.starting {
			t.Errorf("%s: starting is %v", tt.name, got)
		}
	}
}
