package rsync

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

var (
	// ErrBatch: this run failed, but another may succeed. Back off and retry.
	ErrBatch = errors.New("batch broke off")
	// ErrBug: rsync was called wrongly or is not what was probed. A retry does the same.
	ErrBug = errors.New("rsync went wrong")
	// ErrRefused: the peer did not accept the batch.
	ErrRefused = errors.New("peer refused the batch")
	// ErrSpec: the SendSpec or ReceiveSpec is invalid.
	ErrSpec = errors.New("not a batch")
	// ErrJail: the jail could not be set up. rsync was not started.
	ErrJail = errors.New("set up jail")
)

// A Result says how a run ended. Even with a nil error, the contents must still be sealed and verified.
type Result struct {
	Code   int    // our rsync's exit code; 128 and more: the signal that killed it
	Stderr string // the end of its stderr, escaped

	Started    bool   // Send only: our rsync got as far as to need the peer
	PeerCode   int    // Send only: the receiver's exit code, as the peer tells it
	PeerStderr string // Send only, escaped

	In, Out int64 // bytes from and to the peer
	Took    time.Duration
	Jailed  bool // Receive only
	// Early: everything was in place, and nobody waited for rsync's exit. Code is
	// then what it would have been: 0, or 23 if it complained.
	Early bool
	// Killed, Receive only: a signal that was not ours killed our rsync or its writing process.
	Killed bool
}

// BrokeOff tells whether an error of Receive was caused by the transfer, as when the peer
// or its rsync died. All other errors are local: disk, memory or jail.
func (r Result) BrokeOff(err error) bool {
	return errors.Is(err, ErrBatch) && r.Code != fileIO && !r.Killed
}

// Skipped returns why our rsync has left out a file of a run that completed, or nil.
func (r Result) Skipped() error {
	if r.Code != partial {
		return nil
	}
	return fmt.Errorf("rsync ended with %d%s", r.Code, lastLine(r.Stderr))
}

const (
	fileIO   = 11 // rsync's exit code where it could not write a file: no space is left
	protocol = 12 // its peer or its own other process has ended, or sent garbage
	partial  = 23 // it could not read or write some files, and went on
)

// halfKilled tells whether a receiving rsync's writing process was killed, in which case
// only its generator complains. The same happens if the peer stops, which the caller rules
// out, or sends garbage, which no rsync does.
func halfKilled(code int, stderr string) bool {
	return code == protocol && strings.Contains(stderr, "[generator]") && !strings.Contains(stderr, "[receiver")
}

// completed tells whether an exit code leaves the decision to seal and verify.
func completed(code int) bool { return code == 0 || code == partial || code == 24 }

// classify turns an exit code into what the caller must do about it.
func classify(whose string, code int, stderr string) error {
	switch {
	case completed(code):
		return nil
	case code == fileIO, code == 10, code == protocol, code == 20, code == 30, code == 35, code == 255:
		return fmt.Errorf("%w: %s ended with %d (%s)%s", ErrBatch, whose, code, codeNames[code], lastLine(stderr))
	case code > 128 && code < 255: // killed by the kernel or by us
		return fmt.Errorf("%w: %s was killed by signal %d%s", ErrBatch, whose, code-128, lastLine(stderr))
	}
	return fmt.Errorf("%w: %s ended with %d%s", ErrBug, whose, code, lastLine(stderr))
}

var codeNames = map[int]string{
	10:       "socket", // also a pipe of ours that was closed
	fileIO:   "file input or output",
	protocol: "protocol stream",
	20:       "told to end", // may be passed on from the peer's rsync
	30:       "timeout",
	35:       "timeout of the daemon",
	255:      "helper",
}

// lastLine returns the cause from stderr, as a suffix for an error message. rsync's very
// last line only names its source file; the one before is the cause.
func lastLine(stderr string) string {
	lines := strings.Split(strings.TrimSpace(stderr), "\n")
	for i, line := range slices.Backward(lines) {
		if l := strings.TrimSpace(line); l != "" && (i == 0 || !strings.HasPrefix(l, "rsync error:")) {
			return ": " + l
		}
	}
	return ""
}

// maxStderr bounds how much of the end of stderr is kept, at either end.
const maxStderr = 4 << 10

// escape makes stderr fit for logs: it contains file names, which may have any byte. Newlines stay.
func escape(b []byte) string {
	var out strings.Builder
	for _, c := range b {
		if c == '\n' || c >= ' ' && c < 0x7f {
			out.WriteByte(c)
		} else {
			fmt.Fprintf(&out, `\x%02x`, c)
		}
	}
	return out.String()
}

// cutStderr truncates and escapes the stderr that a peer sent.
func cutStderr(s string) string {
	if len(s) > maxStderr {
		s = s[len(s)-maxStderr:]
	}
	return escape([]byte(s))
}
