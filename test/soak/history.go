// Package soak runs real daemons for a long time while everything is done to them that
// may be: links cut, processes killed and paused, clocks stepped, disks filled, floods
// of files, busy folders renamed. What users did is recorded, and judged afterwards.
//
// Check is the judge. It is pure: it sees what was recorded and what the trees and the
// conflict stores held once all was at rest, and nothing of the daemons. The run itself
// (build tag soak, "make soak") writes all of that to a file, a JSON object a line,
// that can be judged again.
package soak

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
)

// A State is one content at one path. Contents are unique, and nobody puts one back
// where it was, so that a state comes into being once.
type State struct {
	Path string `json:"path"`
	Sum  string `json:"sum"` // of the content
}

// An Op is what one user did by one system call, on their own node.
type Op struct {
	Puts []State `json:"puts,omitempty"`
	// Took are the states that stood there at that instant, and no longer do.
	Took []State `json:"took,omitempty"`
	// Move: what was put is what was taken, one for one, under another name.
	Move bool `json:"move,omitempty"`
	// From and To are set if the move is that of a folder, which may be empty.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// A View is what one node shows when all is at rest.
type View struct {
	Shows map[string]string `json:"shows"` // by path, everything that is replicated of it
	Sums  map[string]string `json:"sums"`  // by path, of files
	Store []string          `json:"store"` // contents in its conflict store
}

// A Line is one line of a record: an Op, a View, or a Fault for people to read.
type Line struct {
	At    time.Duration `json:"at"` // since the beginning
	Node  string        `json:"node,omitempty"`
	Op    *Op           `json:"op,omitempty"`
	View  *View         `json:"view,omitempty"`
	Fault string        `json:"fault,omitempty"`
}

// Read reads a record.
func Read(r io.Reader) ([]Line, error) {
	var all []Line
	in := json.NewDecoder(bufio.NewReader(r))
	for {
		var l Line
		err := in.Decode(&l)
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return all, fmt.Errorf("read line %d of the record: %w", len(all)+1, err)
		}
		all = append(all, l)
	}
}
