// Package demo shows clsync at work on one machine: three nodes with a tree each, changes on
// all of them, and how long each change took to reach the others.
package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"

	"github.com/clsync/clsync/transfer/rsync"
)

// timeout is how long a change may take before the demo has failed.
const timeout = 60 * time.Second

// Run shows the demo and leaves its nodes running until ctx ends. If stay is not zero, it ends
// by itself no earlier than that, and fails if the trees differ.
func Run(ctx context.Context, stay time.Duration) (err error) {
	runtime.LockOSThread() // the nodes die with the thread that started them
	defer runtime.UnlockOSThread()
	var over <-chan time.Time
	if stay > 0 {
		over = time.After(stay)
	}
	if _, err := rsync.Probe(ctx, "rsync"); err != nil {
		return err
	}
	d := &demo{ctx: ctx}
	if d.binary, err = os.Executable(); err != nil {
		return err
	}
	if d.dir, err = os.MkdirTemp("", "clsync-demo-"); err != nil {
		return fmt.Errorf("%w; name another folder in TMPDIR", err)
	}
	if err := errors.Join(d.play(over), d.stop()); err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w\nthe nodes' logs are kept in %s", err, d.dir)
	}
	return os.RemoveAll(d.dir)
}

func (d *demo) play(over <-chan time.Time) error {
	if err := d.start(); err != nil {
		return err
	}
	if err := d.show(); err != nil {
		return err
	}
	d.epilogue()
	select {
	case <-d.ctx.Done():
		fmt.Println("\nStopping.")
		return nil
	case <-over:
		return d.until("the trees to be identical", d.identical)
	}
}

// identical has every node read its tree again, and compares.
func (d *demo) identical() error {
	out, err := exec.CommandContext(d.ctx, d.binary, "verify", "--deep", "--config", d.nodes[0].config).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	fmt.Println("\nThe three trees are identical in content, owners, modes, times, attributes and links.")
	return nil
}
