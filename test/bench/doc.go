// Package bench measures two daemons on one machine against what anybody could
// write in an afternoon, in the same run: inotify with one bare local rsync per
// drained batch, in the direction of the change. unison, lsyncd, csync2 and Syncthing
// get the same work where they are installed. Ratios travel from
// machine to machine, times do not.
//
//	make bench
//	CLSYNC_BENCH=small make bench                   # to see that it works
//	go test -run '^$' -bench Table/tmpfs/small -benchtime 1x ./test/bench
//
// The daemons are built as they are shipped and talk over the loopback device of a
// network namespace of their own, so that the bytes on the wire can be counted;
// without root they use the machine's, and those rows are left out. Nothing is
// judged by time. What is judged is that the trees are the same in the end, and
// that what should not travel does not. Work on many files is timed to the last
// ctime in the receiving tree, so comparing the trees does not count.
//
// The classic mode is measured beside the C program of the same command line, where
// that is installed or CLSYNC_OLD names it; CLSYNC_TURNS says how often they take turns.
//
// CLSYNC_BINARY names a daemon to use instead of building one.
package bench
