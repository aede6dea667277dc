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

// Names of the hooks that both the daemon and the guard run.
const (
	Running = "running" // exit 0: the unit runs here; 1: it does not
	Stop    = "stop"    // stop the unit at once, even if it is frozen
)

// A Unit is the facts that a unit's hook gets as JSON on standard input.
type Unit struct {
	Schema string `json:"schema"` // Run sets it
	Hook   string `json:"hook"`   // Run sets it
	Node   string `json:"node"`
	Tree   string `json:"tree"`
	Root   string `json:"root"`
	Unit   string `json:"unit"` // empty: it is about the tree
	Path   string `json:"path"` // Run sets it
	Peer   string `json:"peer,omitempty"`

	// Only for the hooks about leases and majorities.
	Epoch   uint64   `json:"epoch,omitempty"`
	Seconds float64  `json:"seconds,omitempty"` // until the lease ends
	Voters  []string `json:"voters,omitempty"`
	Present []string `json:"present,omitempty"` // of the voters
}

// Has tells whether dir contains the named hook. If that cannot be determined, the hook counts as present.
func Has(dir, name string) bool {
	if dir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(dir, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// Run runs the named hook in dir with u as its facts.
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

// Done turns any exit status but 0 into an error, and adds the hook's standard error to an error.
func Done(a Answer, err error) error {
	if err == nil && a.Code != 0 {
		err = fmt.Errorf("exit status %d", a.Code)
	}
	if said := strings.TrimSpace(string(a.Stderr)); err != nil && said != "" {
		err = fmt.Errorf("%w: %s", err, said)
	}
	return err
}

// Yes reads exit status 0 as true and 1 as false. Anything else is an error.
func Yes(a Answer, err error) (bool, error) {
	if err == nil && a.Code == 1 {
		return false, nil
	}
	err = Done(a, err)
	return err == nil, err
}

// exitTimeout is how long a unit may still count as running after the hook Stop has returned.
// LXC's monitor, for one, outlives its container by as long as the post-stop hooks take.
const exitTimeout = 5 * time.Second

// AwaitExit polls runs until it returns false, for at most exitTimeout. It is called after the hook Stop.
func AwaitExit(ctx context.Context, runs func() (bool, error)) error {
	limit, cancel := context.WithTimeoutCause(ctx, exitTimeout, errors.New("it still runs"))
	defer cancel()
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, exitTimeout/10) {
		if yes, err := runs(); err != nil || !yes {
			return err
		}
		select {
		case <-limit.Done():
			return context.Cause(limit)
		case <-time.After(pause):
		}
	}
}
