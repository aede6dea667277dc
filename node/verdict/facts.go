package verdict

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/clsync/clsync/signature"
)

// Schema names the JSON of Facts.
const Schema = "clsync/split/1"

// Facts are what is known of a split unit.
type Facts struct {
	Schema  string `json:"schema"`
	Case    string `json:"case"`    // the case's ID
	Attempt int    `json:"attempt"` // from 1; higher if the node that ran the program before became unreachable
	Node    string `json:"node"`    // that runs the program
	Tree    string `json:"tree"`
	Root    string `json:"root"` // of the tree, on that node
	Unit    Name   `json:"unit"`
	Path    Name   `json:"path"` // of the unit, on that node
	Class   Class  `json:"class"`
	Sides   []Side `json:"sides"`
}

// A Side is one part of a partitioned cluster, with its changes to the unit.
type Side struct {
	Name  string     `json:"name"`            // the node that represents the side
	Nodes []string   `json:"nodes"`           // all nodes of the side
	ID    string     `json:"id"`              // the lowest node ID among them
	Since *time.Time `json:"since,omitempty"` // when the others became unreachable, by its own clock
	Clock *Clock     `json:"clock,omitempty"` // nil: not measured
	Ran   Ran        `json:"ran"`             // whether the unit ran there
	Lease bool       `json:"lease"`           // it held the unit's lease
	Epoch uint64     `json:"epoch"`           // the latest epoch of the lease that it had
	// Majority tells whether the side had a majority of the voters. Nil: there are no voters, or it is not known.
	Majority *bool `json:"majority,omitempty"`
	// Generation is when one of its nodes last made a checkpoint, by that node's clock.
	Generation *time.Time `json:"generation,omitempty"`

	Count   Count    `json:"count"`
	Changes []Change `json:"changes"` // the latest first, and noise last
	Omitted int      `json:"omitted"` // changes that are in Count but not in Changes
}

// A Clock is what was measured of a side's clock.
type Clock struct {
	Now   time.Time `json:"now"`   // its reading when the facts were put together
	Ahead Seconds   `json:"ahead"` // its offset from the deciding node's clock
	Error Seconds   `json:"error"` // the uncertainty of Ahead
}

// Seconds are a duration; in JSON a number of seconds with up to nine decimals.
type Seconds time.Duration

// MarshalJSON writes s.
func (s Seconds) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, time.Duration(s).Seconds(), 'f', -1, 64), nil
}

// UnmarshalJSON reads a number without exponent.
func (s *Seconds) UnmarshalJSON(b []byte) error {
	d, err := time.ParseDuration(string(b) + "s")
	if err != nil {
		return fmt.Errorf("want a number of seconds, not %s", signature.Quote(string(b)))
	}
	*s = Seconds(d)
	return nil
}

// Ran says whether the unit ran on a side during the partition.
type Ran string

// Any other value counts as RanUnknown.
const (
	RanYes     Ran = "yes"
	RanNo      Ran = "no"
	RanUnknown Ran = "unknown"
)

// A Count is how much a side changed.
type Count struct {
	Created  int   `json:"created"`
	Edited   int   `json:"edited"`
	Deleted  int   `json:"deleted"`
	Metadata int   `json:"metadata"`
	Type     int   `json:"type"`
	Noise    int   `json:"noise"` // changes of any kind that are noise
	Real     int   `json:"real"`  // changes that are not noise
	Bytes    int64 `json:"bytes"` // total size of the real changes
}

// Kind is what happened to a path.
type Kind string

// Kinds of change.
const (
	Created  Kind = "created"
	Edited   Kind = "edited"
	Deleted  Kind = "deleted"
	Metadata Kind = "metadata" // its content is as it was
	Type     Kind = "type"     // a file became a folder, or the like
)

// A Change is what a side did to one path during the partition.
type Change struct {
	Path   Name       `json:"path"` // from the unit's folder
	Kind   Kind       `json:"kind"`
	Folder bool       `json:"folder,omitempty"`
	Seen   *time.Time `json:"seen,omitempty"`  // when that side noticed it, by its clock
	Mtime  *time.Time `json:"mtime,omitempty"` // the file's own date
	Size   int64      `json:"size"`
	Noise  bool       `json:"noise,omitempty"`
}

// A Name is a file name: bytes, not text. In JSON and in tables unprintable bytes are escaped as in Go
// and C: \n, \xff, and \\ and \" for themselves.
type Name string

func (n Name) escaped() string {
	q := strconv.Quote(string(n))
	return q[1 : len(q)-1]
}

// MarshalText writes n escaped.
func (n Name) MarshalText() ([]byte, error) { return []byte(n.escaped()), nil }

// UnmarshalText reads an escaped name.
func (n *Name) UnmarshalText(b []byte) error {
	s, err := strconv.Unquote(`"` + string(b) + `"`)
	if err != nil {
		return fmt.Errorf("name %s: %w", signature.Quote(string(b)), err)
	}
	*n = Name(s)
	return nil
}

// MaxChanges bounds Side.Changes.
const MaxChanges = 1000

// Take sets the side's changes: it flags noise, counts all, and keeps the first MaxChanges.
func (s *Side) Take(all iter.Seq[Change]) {
	s.Count, s.Changes, s.Omitted = Count{}, nil, 0
	for c := range all {
		c.Noise = noise(c, s.Since)
		s.Count.add(c)
		if s.Changes = append(s.Changes, c); len(s.Changes) == 4*MaxChanges {
			s.truncate() // so that a unit of any size takes little memory
		}
	}
	s.truncate()
}

// truncate sorts the changes and keeps the first MaxChanges.
func (s *Side) truncate() {
	slices.SortFunc(s.Changes, s.compareChanges)
	if len(s.Changes) > MaxChanges {
		s.Omitted += len(s.Changes) - MaxChanges
		s.Changes = s.Changes[:MaxChanges]
	}
}

// compareChanges orders Side.Changes: noise last, then the latest first, then by path.
func (s *Side) compareChanges(a, b Change) int {
	if a.Noise != b.Noise {
		if b.Noise {
			return -1
		}
		return 1
	}
	at, _ := s.changeTime(a)
	bt, _ := s.changeTime(b)
	return cmp.Or(bt.Compare(at), cmp.Compare(a.Path, b.Path), cmp.Compare(a.Kind, b.Kind))
}

func (n *Count) add(c Change) {
	switch c.Kind {
	case Created:
		n.Created++
	case Edited:
		n.Edited++
	case Deleted:
		n.Deleted++
	case Metadata:
		n.Metadata++
	case Type:
		n.Type++
	}
	if c.Noise {
		n.Noise++
		return
	}
	n.Real++
	n.Bytes += c.Size
}

// has tells whether a node is on the side.
func (s *Side) has(node string) bool { return s.Name == node || slices.Contains(s.Nodes, node) }
