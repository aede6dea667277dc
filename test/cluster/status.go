package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"time"
)

// A Status is what "clsync status --json" says, as far as tests look at it.
type Status struct {
	Healthy  bool     `json:"healthy"`
	Problems []string `json:"problems"`
	Notices  []string `json:"notices"`
	Node     struct {
		ID     string `json:"id"`
		Name   string `json:"name"`
		Jail   string `json:"jail"`
		Gossip string `json:"gossip"`
	} `json:"node"`
	Peers   []Peer `json:"peers"`
	Refused []struct {
		Name   string `json:"name"`
		Addr   string `json:"addr"`
		Reason string `json:"reason"`
	} `json:"refused"`
	Trees []Tree `json:"trees"`
}

// A Tree is the state of one tree.
type Tree struct {
	Name          string   `json:"name"`
	Path          string   `json:"path"`
	State         string   `json:"state"`
	Reason        string   `json:"reason"`
	Backend       string   `json:"backend"`
	BackendReason string   `json:"backend_reason"`
	Pending       int      `json:"pending"` // wanted and not landed
	Blocked       []Block  `json:"blocked"`
	Busy          int      `json:"busy"`  // being written by somebody
	Queue         int      `json:"queue"` // hints not looked at
	Conflicts     int      `json:"conflicts"`
	Unreadable    []Block  `json:"unreadable"`
	Flagged       []Block  `json:"flagged"`
	IndexAside    string   `json:"index_aside"`
	Counters      Counters `json:"counters"`
	Peers         []Lag    `json:"peers"`
	Joining       []string `json:"joining"`
	Undecided     int64    `json:"undecided"`
	Braked        int      `json:"braked"` // deletions that are held back
	Local         int      `json:"local"`  // paths changed on a receive-only node
	LocalPaths    []Block  `json:"local_paths"`
	BrakedSince   string   `json:"braked_since"`
}

// A Peer is another node.
type Peer struct {
	Name      string    `json:"name"`
	Addr      string    `json:"addr"`
	Connected bool      `json:"connected"`
	Since     time.Time `json:"since"`
	Version   string    `json:"version"`
	Apart     string    `json:"apart"`
	About     *struct {
		Keys  []string                     `json:"keys"`
		Trees map[string]map[string]string `json:"trees"`
	} `json:"about"`
	Shut     string     `json:"shut"`
	ShutAddr string     `json:"shut_addr"`
	Silent   *time.Time `json:"silent"`
}

// Running is the state of a tree that does its work.
const Running = "running"

// A Block is a path with which something is the matter.
type Block struct {
	Path   string `json:"path"`
	Reason string `json:"reason"`
}

// A Lag is how far a peer is behind.
type Lag struct {
	Name      string  `json:"name"`
	Records   int     `json:"records"`
	Bytes     int64   `json:"bytes"`
	Seconds   float64 `json:"seconds"`
	Connected bool    `json:"connected"`
	Braked    int     `json:"braked"`
}

// busy says what the tree still has to do, nothing if it is at rest.
func (t Tree) busy() string {
	if t.State != Running || t.Pending > 0 || len(t.Blocked) > 0 || t.Busy > 0 || t.Queue > 0 || len(t.Unreadable) > 0 {
		return fmt.Sprintf("%s (%s), pending %d, busy %d, queue %d, undecided %d, blocked %q, unreadable %q",
			t.State, t.Reason, t.Pending, t.Busy, t.Queue, t.Undecided, t.Blocked, t.Unreadable)
	}
	for _, p := range t.Peers {
		if p.Connected && p.Records > 0 {
			return fmt.Sprintf("%s is %d records behind", p.Name, p.Records)
		}
	}
	return ""
}

// Counters only ever rise while a daemon runs.
type Counters map[string]int64

// Status asks the daemon. It fails the test if there is no answer.
func (n *Node) Status() Status {
	n.c.t.Helper()
	s, err := n.status()
	if err != nil {
		n.c.t.Fatalf("status of %s: %v", n.Name, err)
	}
	return s
}

// TreeStatus returns the state of the node's tree.
func (n *Node) TreeStatus() Tree {
	n.c.t.Helper()
	return n.Status().Trees[0]
}

// TryStatus returns the state of the node's tree, if the daemon answers.
func (n *Node) TryStatus() (Tree, bool) {
	s, err := n.status()
	if err != nil {
		return Tree{}, false
	}
	return s.Trees[0], true
}

// status asks on the control socket, as "clsync status --json" does: the start of that
// program for each of many thousand questions would take most of the processor's time.
func (n *Node) status() (s Status, err error) {
	ask := http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(n.runDir(), "control.sock"))
		},
	}}
	r, err := ask.Get("http://clsync/v1/status")
	if err != nil {
		return s, err
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return s, errors.New(r.Status)
	}
	if err := json.NewDecoder(r.Body).Decode(&s); err != nil {
		return s, fmt.Errorf("read the status: %w", err)
	}
	if len(s.Trees) == 0 && !n.observes() {
		return s, errors.New("no trees")
	}
	return s, nil
}

// Counters returns the counters of every running node, by name.
func (c *Cluster) Counters() map[string]Counters {
	c.t.Helper()
	all := map[string]Counters{}
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		c.Until("counters of "+n.Name, time.Minute, func() string {
			s := n.TreeStatus()
			all[n.Name] = s.Counters
			if strings.HasPrefix(s.Reason, "does not answer") { // they are older ones then
				return s.Reason
			}
			return ""
		})
	}
	return all
}

// Since returns by how much each counter has risen on each node.
func Since(before, after map[string]Counters) map[string]Counters {
	all := map[string]Counters{}
	for node, cs := range after {
		all[node] = Counters{}
		for k, v := range cs {
			if d := v - before[node][k]; d != 0 {
				all[node][k] = d
			}
		}
	}
	return all
}

// Sum adds up one counter over all nodes.
func Sum(all map[string]Counters, counter string) (sum int64) {
	for _, cs := range all {
		sum += cs[counter]
	}
	return sum
}
