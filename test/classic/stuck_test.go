package classic

import (
	"os/exec"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// deafPoll makes a poll go on after SIGUSR2, as if the signal had come just before it.
const deafPoll = `#define _GNU_SOURCE
#include <poll.h>
#include <signal.h>
int poll(struct pollfd *fds, nfds_t n, int ms) {
	sigset_t blocked;
	struct timespec limit = {ms / 1000, ms % 1000 * 1000000};
	sigemptyset(&blocked);
	sigaddset(&blocked, SIGUSR2);
	return ppoll(fds, n, ms < 0 ? 0 : &limit, &blocked);
}
`

// An rsync that has missed the signal to exit does not hold up later changes.
func TestRsyncMissesItsEnd(t *testing.T) {
	t.Parallel()
	cluster.Need(t, "gcc")
	w := newWorld(t)
	w.write("deaf.c", deafPoll)
	if out, err := exec.Command("gcc", "-shared", "-fPIC", "-o", w.path("deaf.so"), w.path("deaf.c")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	w.mkdir("a", "b")
	w.start(`export LD_PRELOAD=/deaf.so; exec clsync -w0 -t0 -T0 -Mrsyncdirect -W/a -D/b`)
	for _, text := range []string{"one", "two", "three"} {
		w.write("a/f", text)
		w.eventually("edit "+text, 25*time.Second, func() bool { return w.read("b/f") == text })
	}
}
