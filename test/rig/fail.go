package rig

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature/fail"
)

// shutdown is FS_IOC_SHUTDOWN, which ext4 and xfs know as EXT4_IOC_SHUTDOWN and
// XFS_IOC_GOINGDOWN.
const shutdown = 0x8004587d

// The actions that leave the disk alone. All others are arguments of shutdown.
const (
	kill = -1
	hang = -2 // the goroutine, as on a disk that does not answer
)

var actions = map[string]int{"kill": kill, "hang": hang, "default": 0, "logflush": 1, "nologflush": 2}

type order struct {
	name   string
	left   atomic.Int64
	action int
	disk   *os.File // of the file system that goes down; nil: kill alone
}

// readOrder parses CLSYNC_FAIL. A malformed value is a bug in the test, so it panics.
func readOrder() *order {
	s := os.Getenv("CLSYNC_FAIL")
	if s == "" {
		return nil
	}
	f := strings.Split(s, ":")
	if len(f) != 3 {
		panic(fmt.Sprintf("CLSYNC_FAIL=%q: want NAME:COUNT:ACTION", s))
	}
	n, err := strconv.Atoi(f[1])
	action, ok := actions[f[2]]
	if err != nil || !ok {
		panic(fmt.Sprintf("CLSYNC_FAIL=%q: want NAME:COUNT:ACTION", s))
	}
	o := &order{name: f[0], action: action}
	o.left.Store(int64(n))
	if action >= 0 {
		if o.disk, err = os.Open(os.Getenv("CLSYNC_FAIL_DISK")); err != nil {
			panic(fmt.Sprintf("CLSYNC_FAIL_DISK: %v", err))
		}
	}
	return o
}

// reach carries the order out if its time has come.
func (o *order) reach(id fail.ID) {
	if o.name != id.String() || o.left.Add(-1) != 0 {
		return
	}
	if o.action == hang {
		select {}
	}
	if o.disk != nil {
		if err := unix.IoctlSetPointerInt(int(o.disk.Fd()), shutdown, o.action); err != nil {
			panic(fmt.Sprintf("shut the file system down: %v", err))
		}
	}
	_ = unix.Kill(os.Getpid(), unix.SIGKILL) // nothing comes after it
	select {}
}
