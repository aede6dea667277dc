package hook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Names of programs in a tree's folder of hooks that more than its daemon runs.
const (
	Running = "running" // exit 0: what is in the unit runs here; 1: it does not
	Stop    = "stop"    // end it at once, also when it is frozen
)

// A Unit is what a program about a unit is told: the JSON document on its standard input.
type Unit struct {
	Schema string `json:"schema"` // Run sets it
	Hook   string `json:"hook"`   // and this
	Node   string `json:"node"`
	Tree   string `json:"tree"`
	Root   string `json:"root"`
	Unit   string `json:"unit"` // empty: it is about the tree
	Path   string `json:"path"` // Run sets it
	Peer   string `json:"peer,omitempty"`

	// Of the programs about leases and majorities.
	Epoch   uint64   `json:"epoch,omitempty"`
	Seconds float64  `json:"seconds,omitempty"` // until the lease ends
	Voters  []string `json:"voters,omitempty"`
	Present []string `json:"present,omitempty"` // of the voters
}

// Has tells whether the folder dir has a program of that name. One that cannot be looked at is there.
func Has(dir, name string) bool {
	if dir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(dir, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// Run runs the program of that name in the folder dir about the unit.
func (u Unit) Run(ctx context.Context, dir, name string, timeout time.Duration) (Answer, error) {
	u.Schema, u.Hook, u.Path = "clsync/unit/1", name, filepath.Join(u.Root, u.Unit)
	facts, err := json.Marshal(u)
	if err != nil {
		return Answer{}, err
	}
	env := map[string]string{
		"CLSYNC_HOOK": name, "CLSYNC_NODE": u.Node, "CLSYNC_TREE": u.Tree, "CLSYNC_ROOT": u.Root,
		"CLSYNC_UNIT": u.Unit, "CLSYNC_PATH": u.Path, "CLSYNC_PEER": u.Peer,
	}
	if u.Epoch > 0 {
		env["CLSYNC_EPOCH"] = strconv.FormatUint(u.Epoch, 10)
		env["CLSYNC_SECONDS"] = strconv.Itoa(int(u.Seconds))
	}
	if len(u.Voters) > 0 {
		env["CLSYNC_VOTERS"], env["CLSYNC_PRESENT"] = strings.Join(u.Voters, " "), strings.Join(u.Present, " ")
	}
	return Run(ctx, Call{Program: filepath.Join(dir, name), Facts: facts, Timeout: timeout, Env: env})
}

// Done is the error of a program whose only good exit status is 0.
func Done(a Answer, err error) error {
	if err == nil && a.Code != 0 {
		err = fmt.Errorf("exit status %d", a.Code)
	}
	if said := strings.TrimSpace(string(a.Stderr)); err != nil && said != "" {
		err = fmt.Errorf("%w: %s", err, said)
	}
	return err
}

// Yes is what a program says that answers by its exit status, 0 or 1.
func Yes(a Answer, err error) (bool, error) {
	if err == nil && a.Code == 1 {
		return false, nil
	}
	err = Done(a, err)
	return err == nil, err
}

// exitPatience is how long a unit may still count as running after the hook Stop has returned.
// LXC's monitor, for one, outlives its container by as long as the post-stop hooks take.
const exitPatience = 5 * time.Second

// AwaitExit asks runs until it says no, after the hook Stop has returned.
func AwaitExit(ctx context.Context, runs func() (bool, error)) error {
	patience, cancel := context.WithTimeoutCause(ctx, exitPatience, errors.New("it still runs"))
	defer cancel()
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, exitPatience/10) {
		if yes, err := runs(); err != nil || !yes {
			return err
		}
		select {
		case <-patience.Done():
			return context.Cause(patience)
		case <-time.After(pause):
		}
	}
}
