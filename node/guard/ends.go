package guard

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/clsync/clsync/signature/clock"
)

// An End says when one of the daemon's leases ends, and where the hooks are that stop its unit.
type End struct {
	Node  string `json:"node"`
	Tree  string `json:"tree"`
	Unit  []byte `json:"unit"`
	Epoch uint64 `json:"epoch"`
	At    int64  `json:"end_ms"`          // since boot
	Alone bool   `json:"alone,omitempty"` // held without a majority
	Root  string `json:"root"`            // of the tree
	Hooks string `json:"hooks,omitempty"` // folder of the tree's hooks
}

// Left is how long the lease lasts.
func (e End) Left(now time.Duration) time.Duration {
	return time.Duration(e.At)*time.Millisecond - now
}

// file is the format of lease-ends.json in the run folder. It is useless after a reboot, so it is not synced.
type file struct {
	Boot string `json:"boot"`
	TTL  int64  `json:"ttl_ms"`
	Ends []End  `json:"ends"`
}

func path(runDir string) string { return filepath.Join(runDir, "lease-ends.json") }

// Write replaces the file of lease ends. ttl is the term of a lease.
func Write(runDir string, ttl time.Duration, ends []End) error {
	boot, err := clock.BootID()
	if err != nil {
		return err
	}
	b, err := json.Marshal(file{boot, ttl.Milliseconds(), ends})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(runDir, 0o750); err != nil { // if it was deleted, nothing would be guarded
		return err
	}
	fresh := path(runDir) + ".new"
	if err := os.WriteFile(fresh, b, 0o600); err != nil {
		return err
	}
	return os.Rename(fresh, path(runDir))
}

// Read returns the lease ends last written since the machine booted, if any.
func Read(runDir string) (ttl time.Duration, ends []End, err error) {
	b, err := os.ReadFile(path(runDir))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil, nil
	}
	if err != nil {
		return 0, nil, err
	}
	boot, err := clock.BootID()
	if err != nil {
		return 0, nil, err
	}
	var f file
	if err := json.Unmarshal(b, &f); err != nil {
		return 0, nil, fmt.Errorf("read %s: %w", path(runDir), err)
	}
	if f.Boot != boot {
		return 0, nil, nil
	}
	return time.Duration(f.TTL) * time.Millisecond, f.Ends, nil
}
