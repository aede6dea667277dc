//go:build linux

package monitor

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// A busy folder outside the tree stops waking us, until it comes into the tree.
func TestBusyNeighbourIsMuted(t *testing.T) {
	needRoot(t, "for fanotify")
	for name, enter := range map[string]func(t *testing.T, from, to string){
		"renamed": func(t *testing.T, from, to string) { must(t, unix.Rename(from, to)) },
		"mounted": func(t *testing.T, from, to string) { mountAt(t, from, "", to, unix.MS_BIND, "") },
	} {
		t.Run(name, func(t *testing.T) {
			top := fileSystem(t)
			root, logs := mkdir(t, top, "root"), mkdir(t, top, "var/log")
			mkdir(t, root, "in")
			r := start(t, Config{Root: root, Backend: "fanotify"})
			r.eventsIn(root)
			// Any mount on this machine unmutes, so it may take more than two rounds.
			r.await("muted", func() bool { return r.eventsIn(logs, top) < busyFiles || !canMute(t, logs) })
			must(t, os.Rename(logs+"/1", root+"/file"))
			must(t, os.Link(logs+"/2", root+"/link"))
			r.awaitHint("file")
			r.awaitHint("link")
			r.fence()
			r.forget()
			must(t, os.Rename(root+"/file", logs+"/1"))
			r.awaitHint("file")

			enter(t, top+"/var", root+"/in")
			r.awaitDeep("in")
			r.eventsIn(root + "/in/log")
			r.forget()
			put(t, root+"/in/log/late", "x")
			r.awaitHint("in/log/late")
		})
	}
}

func canMute(t *testing.T, dir string) bool {
	fd, err := unix.FanotifyInit(unix.FAN_REPORT_DFID_NAME|unix.FAN_CLOEXEC, unix.O_RDONLY)
	must(t, err)
	defer unix.Close(fd)
	return unix.FanotifyMark(fd, unix.FAN_MARK_ADD|unix.FAN_MARK_IGNORE_SURV, unix.FAN_MODIFY, unix.AT_FDCWD, dir) == nil
}

// A folder in the tree is muted only if Config.MayMute allows it, and until it gets another name.
func TestFolderInTheTreeIsMuted(t *testing.T) {
	needRoot(t, "for fanotify")
	root := mkdir(t, fileSystem(t), "root")
	cache, private := mkdir(t, root, "cache"), mkdir(t, root, ".clsync/built")
	r := start(t, Config{Root: root, Backend: "fanotify", MayMute: func(folder string) bool { return folder == "cache" }})
	r.await("muted", func() bool { return r.eventsIn(cache) < busyFiles || !canMute(t, cache) })
	for range 2 {
		if n := r.eventsIn(private); n < busyFiles {
			t.Errorf("%d events for %d files in another folder", n, busyFiles)
		}
	}
	must(t, os.Rename(cache, root+"/data"))
	r.awaitDeep("data")
	r.forget()
	put(t, root+"/data/late", "x")
	r.awaitHint("data/late")
}

const busyFiles = 100

// eventsIn writes busyFiles files into each folder, and returns the number of events that were read for that.
func (r *reader) eventsIn(dirs ...string) uint64 {
	before := r.m.Stats().Events
	for _, dir := range dirs {
		for i := range busyFiles {
			put(r.t, fmt.Sprint(dir, "/", i), "x")
		}
	}
	r.fence()
	return r.m.Stats().Events - before
}
