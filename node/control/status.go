package control

import (
	"fmt"
	"strings"
	"time"
)

// Schema names the form of Status. It changes when a field changes its meaning or
// goes away, not when one is added.
const Schema = "clsync/status/1"

// Status is everything a node says about itself.
type Status struct {
	Schema   string    `json:"schema"`
	Time     time.Time `json:"time"`
	Healthy  bool      `json:"healthy"`
	Problems []string  `json:"problems"`          // sentences that say what to do
	Notices  []string  `json:"notices,omitempty"` // worth knowing, and no problem
	Node     Self      `json:"node"`
	Quorum   *Quorum   `json:"quorum,omitempty"` // where the configuration names voters
	Peers    []Peer    `json:"peers"`
	Seeds    []Seed    `json:"seeds,omitempty"`
	Refused  []Refused `json:"refused"`
	Trees    []Tree    `json:"trees"`

	// Paths that the sentences in Problems mention.
	KeyFile  string `json:"-"`
	StateDir string `json:"-"`
}

// Self is the node that answers.
type Self struct {
	ID            string `json:"id"`
	Name          string `json:"name"`
	Cluster       string `json:"cluster"`
	Version       string `json:"version"`
	UptimeSeconds int64  `json:"uptime_seconds"`
	Listen        string `json:"listen"`
	Gossip        string `json:"gossip,omitempty"`  // where others reach it, as they would write it in seeds
	Rsync         string `json:"rsync"`             // its version
	Jail          string `json:"jail"`              // on, or why it is not
	Drained       bool   `json:"drained,omitempty"` // it takes no unit
	About         *About `json:"about,omitempty"`
}

// About is what a node tells its peers of itself, so that they can compare.
type About struct {
	Keys     []string                     `json:"keys"`     // names of the cluster keys that it accepts, the one that it uses first
	Settings map[string]string            `json:"settings"` // that must be the same on all nodes, as text
	Trees    map[string]map[string]string `json:"trees"`    // by tree: its settings that must be the same
}

// A Quorum says whether this side has a majority of the voters.
type Quorum struct {
	Voters   []string   `json:"voters"`
	Present  []string   `json:"present"` // the reachable voters, this node included
	Need     int        `json:"need"`
	Majority bool       `json:"majority"`
	Votes    bool       `json:"votes"`             // this node is a voter
	Observer bool       `json:"observer"`          // this node votes and has no trees
	Since    *time.Time `json:"since,omitempty"`   // when the majority was lost
	Problem  string     `json:"problem,omitempty"` // why this node does not vote
	Twice    []string   `json:"twice,omitempty"`   // units that are held here and, as a voter says, by another node
}

// A Peer is another node of the cluster.
type Peer struct {
	ID        string    `json:"id"`
	Name      string    `json:"name"`
	Addr      string    `json:"addr"`
	Connected bool      `json:"connected"`
	Since     time.Time `json:"since"` // when Connected last changed
	LastError string    `json:"last_error,omitempty"`
	Version   string    `json:"version,omitempty"` // its release
	Heard     bool      `json:"heard,omitempty"`   // it gossips
	Apart     string    `json:"apart,omitempty"`   // why no tree is replicated with it, though it is connected
	About     *About    `json:"about,omitempty"`   // as of its last session; nil for older releases

	FirstSeen   *time.Time `json:"first_seen,omitempty"`   // when it was let in here
	ObserverKey bool       `json:"observer_key,omitempty"` // it has no cluster key

	SendError      string     `json:"shut,omitempty"`      // why no content can be sent to it, though it is connected
	SendAddr       string     `json:"shut_addr,omitempty"` // the address that could not be reached
	NoContentSince *time.Time `json:"silent,omitempty"`    // since when it has not sent the contents asked for

	Stalls bool `json:"-"` // the last dial got through, and then no answer
}

// A Seed is an address where this node looks for others.
type Seed struct {
	Addr   string `json:"addr"`
	Cause  string `json:"cause,omitempty"`  // a code for why joining failed; empty if it succeeded or the seed is this node
	Reason string `json:"reason,omitempty"` // the same for people

	Hosts []string `json:"-"` // its addresses
}

// A Refused peer is one that this node refused recently, or that refuses this node.
type Refused struct {
	ID     string    `json:"id,omitempty"` // of its key, where that was known
	Name   string    `json:"name"`
	Addr   string    `json:"addr"`
	Kind   string    `json:"kind,omitempty"` // RefusedOtherKey and so on
	Reason string    `json:"reason"`
	First  time.Time `json:"first"`
	Since  time.Time `json:"since"` // the last time
	Count  int64     `json:"count"`
}

// A TreeState is what a tree is doing.
type TreeState string

const (
	Starting TreeState = "starting"
	Scanning TreeState = "scanning"
	Running  TreeState = "running"
	Stopped  TreeState = "stopped" // Reason says why
)

// A Tree is one replicated folder on this node.
type Tree struct {
	Name          string      `json:"name"`
	Path          string      `json:"path"`
	State         TreeState   `json:"state"`
	Reason        string      `json:"reason,omitempty"`
	Backend       string      `json:"backend"` // of the monitor
	BackendReason string      `json:"backend_reason,omitempty"`
	Files         int64       `json:"files"`             // paths of every type
	Pending       int64       `json:"pending"`           // paths wanted here and not yet applied
	PendingBytes  int64       `json:"pending_bytes"`     // of these
	Blocked       []PathNote  `json:"blocked"`           // cannot be applied
	Missing       []PathNote  `json:"missing,omitempty"` // wait for a content that no connected node has
	Busy          int64       `json:"busy"`              // being written, waited for
	BusySeconds   float64     `json:"busy_seconds"`      // of the oldest of these
	Writing       []PathNote  `json:"writing,omitempty"` // busy paths that are written here without pause
	Reading       []PathNote  `json:"reading,omitempty"` // large files that take long to read
	Open          []PathNote  `json:"open,omitempty"`    // busy paths changed elsewhere while a program has them open here
	Conflicts     int64       `json:"conflicts"`         // states kept in the conflict store
	Unreadable    []PathNote  `json:"unreadable"`        // cannot be inspected
	Queue         int64       `json:"queue"`             // hinted paths not yet inspected
	FirstMerge    *FirstMerge `json:"first_merge,omitempty"`
	UnitsFull     bool        `json:"units_full,omitempty"`  // a split of a further unit would not be found
	RsyncError    string      `json:"rsync_error,omitempty"` // why rsync does not start when a peer asks for contents
	Incarnations  int         `json:"incarnations"`          // of all nodes, at most signature.MaxActors
	KeptLost      int64       `json:"kept_lost,omitempty"`   // kept states that somebody deleted with .clsync within the last day
	Undecided     int64       `json:"undecided"`             // paths with several versions, no verdict yet
	Local         int64       `json:"local"`                 // changed here on a receive-only tree
	LocalPaths    []PathNote  `json:"local_paths,omitempty"`
	XattrsDropped []PathNote  `json:"lacking,omitempty"`      // applied without attributes that this disk cannot keep
	IndexDamage   string      `json:"index_damage,omitempty"` // why the index was rebuilt; set until IndexAside is removed
	IndexAside    string      `json:"index_aside,omitempty"`  // the damaged file
	IndexGone     bool        `json:"index_gone,omitempty"`   // the open index is no longer the file in the state folder
	Flagged       []PathNote  `json:"flagged,omitempty"`      // immutable or append-only here; these flags are not replicated
	Mounts        []PathNote  `json:"mounts,omitempty"`       // mount points and read-only snapshots, which are not replicated
	Joining       []string    `json:"joining,omitempty"`      // nodes to be heard before anything is sent; the index was lost
	Disputed      []PathNote  `json:"disputed,omitempty"`     // a peer with the same version vector has other versions
	Resting       int64       `json:"resting"`                // replaced files in the grace pool: a program still has them open
	BlockedUnits  []PathNote  `json:"held,omitempty"`         // units into which nothing is applied, and why
	Frozen        []PathNote  `json:"frozen,omitempty"`       // units left frozen here by a handover, and why
	Unleased      []PathNote  `json:"unleased,omitempty"`     // units that run here without their lease while other nodes change them
	Behind        []Behind    `json:"behind,omitempty"`       // units that run
	Braked        int64       `json:"braked"`                 // deletions from other nodes behind the brake
	BrakedSince   *time.Time  `json:"braked_since,omitempty"`
	Scrub         *Scrub      `json:"scrub,omitempty"`
	Rotten        []PathNote  `json:"rotten,omitempty"` // files that the disk has corrupted
	Unlisted      Unlisted    `json:"unlisted,omitzero"`
	Counters      Counters    `json:"counters"`
	Peers         []Lag       `json:"peers"`
}

// Unlisted counts what the lists of a Tree with the same names leave out.
type Unlisted struct {
	Blocked       int64 `json:"blocked,omitempty"`
	Missing       int64 `json:"missing,omitempty"`
	Writing       int64 `json:"writing,omitempty"`
	Open          int64 `json:"open,omitempty"`
	Unreadable    int64 `json:"unreadable,omitempty"`
	LocalPaths    int64 `json:"local_paths,omitempty"`
	XattrsDropped int64 `json:"lacking,omitempty"`
	Flagged       int64 `json:"flagged,omitempty"`
	Mounts        int64 `json:"mounts,omitempty"`
	Disputed      int64 `json:"disputed,omitempty"`
	BlockedUnits  int64 `json:"held,omitempty"`
	Unleased      int64 `json:"unleased,omitempty"`
	Rotten        int64 `json:"rotten,omitempty"`
}

// Total counts a list of a Tree with what it leaves out.
func Total(listed []PathNote, unlisted int64) int { return len(listed) + int(unlisted) }

// A Scrub is the progress of the periodic read of all contents, which finds silent corruption.
type Scrub struct {
	State string     `json:"state"` // reading, resting or off
	Paths int64      `json:"paths"` // read in this round, or in the last one
	Bytes int64      `json:"bytes"`
	Began *time.Time `json:"began,omitempty"` // start of that round
	Ended *time.Time `json:"ended,omitempty"` // end of the last complete round
	Next  *time.Time `json:"next,omitempty"`  // start of the next round
}

// A PathNote says what is the matter with a path.
type PathNote struct {
	Path    string    `json:"path"`
	PathB64 string    `json:"path_b64,omitempty"` // filled in by Escape
	Reason  string    `json:"reason"`
	Since   time.Time `json:"since"`
}

// Lag is how far a peer is behind this node in a tree.
type Lag struct {
	ID        string  `json:"id"`
	Name      string  `json:"name"`
	Records   int64   `json:"records"`
	Bytes     int64   `json:"bytes"`
	Seconds   float64 `json:"seconds"` // age of the oldest change it lacks
	Connected bool    `json:"connected"`
	Braked    int64   `json:"braked"`             // deletions behind its brake
	AtLeast   bool    `json:"at_least,omitempty"` // it may lack more than Records and Bytes
}

// A Brake describes the deletions from other nodes that one node does not apply, because they would
// remove too much of a tree.
type Brake struct {
	Tree    string      `json:"tree"`
	Node    string      `json:"node"`
	Self    bool        `json:"self"` // this node; of another one only Paths is known
	Since   *time.Time  `json:"since,omitempty"`
	Paths   int64       `json:"paths"`             // braked deletions
	Applied int64       `json:"gone,omitempty"`    // deletions applied before the brake engaged; undo restores them too
	Entries int64       `json:"entries,omitempty"` // of the tree
	By      []BrakedBy  `json:"by,omitempty"`      // who deleted
	Sample  []BrakePath `json:"sample,omitempty"`  // some of them, in the order of the paths
	Unheard []Unheard   `json:"unheard,omitempty"` // of an undo: those who deleted and may have more deletions to send
}

// BrakedBy says how many of the deletions a node has made.
type BrakedBy struct {
	Node  string `json:"node"`
	Paths int64  `json:"paths"`
}

// Unheard is a node that did not confirm to an undo or a claim that it has recorded its changes.
type Unheard struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// A BrakePath is a path whose deletion is braked.
type BrakePath struct {
	Path    string `json:"path"`
	PathB64 string `json:"path_b64,omitempty"` // filled in by Escape
}

// Counters count from the start of the daemon and never fall.
type Counters struct {
	VersionsMade       int64 `json:"versions_made"`
	FolderVersionsMade int64 `json:"folder_versions_made"`
	RecordsApplied     int64 `json:"records_applied"`
	RecordsSent        int64 `json:"records_sent"`
	RecordsReceived    int64 `json:"records_received"`
	ContentsSent       int64 `json:"contents_sent"`
	ContentsReceived   int64 `json:"contents_received"`
	BytesSent          int64 `json:"bytes_sent"`
	BytesReceived      int64 `json:"bytes_received"`
	RsyncRuns          int64 `json:"rsync_runs"`
	Echoes             int64 `json:"echoes"`
	EchoesSuppressed   int64 `json:"echoes_suppressed"`
	Inspections        int64 `json:"looks"`
	Applies            int64 `json:"applies"`
	ConflictsMade      int64 `json:"conflicts_made"`
	Overflows          int64 `json:"overflows"`
	Scans              int64 `json:"scans"`
	Comparisons        int64 `json:"comparisons"`
	TombstonesDropped  int64 `json:"tombstones_dropped"`
}

// ShortKey is the shortest prefix of a node's key that may name the node.
const ShortKey = 8

// A Node is one entry of the list of nodes.
type Node struct {
	ID        string    `json:"id"`
	Name      string    `json:"name"`
	Addr      string    `json:"addr,omitempty"`
	Self      bool      `json:"self"`
	Connected bool      `json:"connected"`
	LastSeen  time.Time `json:"last_seen"`
	Version   string    `json:"version"` // its release; empty: not known

	ClusterKeys []string `json:"cluster_keys,omitempty"` // as About.Keys; empty if unknown
}

// A Conflict is one state that lost and was kept.
type Conflict struct {
	ID      string    `json:"id"` // names it on this node
	Tree    string    `json:"tree"`
	Path    string    `json:"path"`
	PathB64 string    `json:"path_b64,omitempty"` // filled in by Escape
	Why     string    `json:"why"`
	When    time.Time `json:"when"`    // kept since
	Node    string    `json:"node"`    // whose state it was
	Version string    `json:"version"` // its dot
	Winner  string    `json:"winner"`  // the dot of the winning version
	Type    string    `json:"type"`
	Size    int64     `json:"size"`
	MTime   time.Time `json:"mtime"`
	Object  string    `json:"object"`               // path of the kept object on this machine
	ObjB64  string    `json:"object_b64,omitempty"` // filled in by Escape
}

// FirstMerge counts the files that a tree had when it first met a peer.
type FirstMerge struct {
	Met       time.Time `json:"met"`
	OnlyHere  int64     `json:"only_here"`
	OnlyThere int64     `json:"only_there"`
	Different int64     `json:"different"`
	Equal     int64     `json:"equal"`
}

// Ready returns an error unless every tree has had its first scan and runs.
func (s *Status) Ready() error {
	var not []string
	for _, t := range s.Trees {
		if t.State != Running {
			not = append(not, "tree "+t.Name+" is "+string(t.State))
		}
	}
	if len(not) > 0 {
		return fmt.Errorf("%s", strings.Join(not, ", "))
	}
	return nil
}
