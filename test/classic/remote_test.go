package classic

import (
	"os"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// TestRestrictedKey: the target runs rrsync, as for an ssh key that may only write to one folder. It refuses
// options that it does not know. An edit of the same size in the same second arrives all the same.
func TestRestrictedKey(t *testing.T) {
	t.Parallel()
	cluster.Need(t, "rrsync", "python3")
	for _, version := range []string{"3.2.7", "3.5.0"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.script("our/rsync", `case "$1" in -VV|--version) echo "rsync  version `+version+`  protocol version 31"; exit;; esac; exec /usr/bin/rsync "$@"`)
			testRestrictedKey(w)
		})
	}
}

func testRestrictedKey(w *world) {
	save := func(text string, nanos int64) {
		w.write("new", text)
		w.check(os.Chtimes(w.path("new"), time.Time{}, time.Unix(1000, nanos)))
		w.check(os.Rename(w.path("new"), w.path("a/f")))
	}
	w.write("a/old/f", "1")
	save("1", 1)
	w.mkdir("srv/b")
	w.script("our/rsh", `shift; SSH_ORIGINAL_COMMAND="$*" exec rrsync -wo /srv`)
	w.start(`exec clsync live --status-file /run/status -z -e rsh /a/ server2:b`)
	w.eventually("the first copy", 10*time.Second, func() bool { return w.exists("srv/b/f") && w.read("run/status") == "running" })
	save("2", 2)
	w.write("a/new/deep/f", "1")
	w.check(os.RemoveAll(w.path("a/old")))
	w.equal("a", "srv/b", 10*time.Second)
}
