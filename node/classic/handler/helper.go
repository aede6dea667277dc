package handler

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"
)

// A Helper is a long-lived handler that speaks JSON lines: a batch on its standard input, an answer on
// its standard output. If it exits, it is restarted for the next batch. Concurrent calls of Sync are
// serialised.
type Helper struct {
	mu   sync.Mutex
	cmd  *exec.Cmd // nil: not running
	in   io.WriteCloser
	out  *bufio.Scanner
	last int
	used bool // the running process has been sent a batch
}

// maxAnswer bounds a line from the helper, in bytes.
const maxAnswer = 1 << 20

// A Request is the line sent to a helper; an Answer is its reply.
type (
	Request struct {
		Schema  string          `json:"schema"` // clsync/helper/1
		ID      int             `json:"id"`
		Label   string          `json:"label"`
		Watch   string          `json:"watch_dir"`
		Dest    string          `json:"destination_dir,omitempty"`
		Initial bool            `json:"initial"`
		Changes []RequestChange `json:"changes"`
	}
	RequestChange struct {
		Path   string `json:"path,omitempty"`     // relative; absent if it is not UTF-8
		Bytes  string `json:"path_b64,omitempty"` // the same, base64, if it is not UTF-8
		Mask   uint32 `json:"mask"`
		Folder bool   `json:"folder"`
		Gone   bool   `json:"gone"`
		Deep   bool   `json:"deep"` // everything beneath it, too
	}
	Answer struct {
		ID    int    `json:"id"`
		Code  int    `json:"code"` // 0: success; 1 to 255 as an exit code
		Error string `json:"error"`
	}
)

// ErrAnswer is returned if a helper gives no valid answer.
var ErrAnswer = errors.New("no answer to the batch")

// Sync sends a batch to the helper and waits for its answer. The code is as for Run.
func (h *Helper) Sync(ctx context.Context, r Runner, s Spec, b Batch) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, r.Timeout, ErrTimeout)
		defer cancel()
	}
	if h.cmd == nil {
		if err := h.start(r, s); err != nil {
			return startCode(err), fmt.Errorf("start %s: %w", s.Program, err)
		}
	}
	return h.send(ctx, r, s, b)
}

func (h *Helper) send(ctx context.Context, r Runner, s Spec, b Batch) (int, error) {
	h.last++
	line, err := json.Marshal(newRequest(h.last, s, b))
	if err != nil {
		return 1, fmt.Errorf("encode a batch: %w", err)
	}
	for {
		reused := h.used
		h.used = true
		cmd := h.cmd
		stop := context.AfterFunc(ctx, func() { kill(cmd) })
		answer, err := h.ask(line)
		stop()
		switch {
		case err == nil && answer.Code != 0:
			return answer.Code & 0xff, fmt.Errorf("%s: code %d: %s", s.Program, answer.Code, answer.Error)
		case err == nil:
			return 0, nil
		case !reused || ctx.Err() != nil:
			return h.failed(ctx, r, s, err)
		}
		// A helper may exit after any batch. If it did, it never saw this one: restart it and send again.
		code, failure := h.failed(ctx, r, s, err)
		if !errors.Is(err, syscall.EPIPE) && (!errors.Is(err, io.ErrUnexpectedEOF) || !cmd.ProcessState.Success()) {
			return code, failure
		}
		if err := h.start(r, s); err != nil {
			return startCode(err), fmt.Errorf("start %s: %w", s.Program, err)
		}
	}
}

// failed ends a helper that did not answer, and returns the exit code and the cause.
func (h *Helper) failed(ctx context.Context, r Runner, s Spec, err error) (int, error) {
	cmd := h.cmd
	ended := h.end()
	switch {
	case errors.Is(context.Cause(ctx), ErrTimeout):
		return CodeTimeout, fmt.Errorf("%s: %w (%s)", s.Program, ErrTimeout, r.Timeout)
	case ctx.Err() != nil:
		return CodeTimeout, context.Cause(ctx)
	}
	if ws, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && ws.Signaled() && !ended {
		return 128 + int(ws.Signal()), fmt.Errorf("%s: %w: %v", s.Program, ErrSignal, ws.Signal())
	}
	return max(1, cmd.ProcessState.ExitCode()), fmt.Errorf("%s: %w", s.Program, err)
}

func (h *Helper) start(r Runner, s Spec) error {
	c := template{spec: s, kind: "helper"}.command()
	err := h.startAs(r, c)
	if plain, ok := c.byShell(err); ok {
		err = h.startAs(r, plain)
	}
	return err
}

func (h *Helper) startAs(r Runner, c Command) error {
	cmd := exec.Command(c.Program, c.Args...)
	cmd.Dir, cmd.Env, cmd.Stderr = r.Dir, append(os.Environ(), r.Env...), r.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: r.credential()}
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	h.cmd, h.in, h.out, h.used = cmd, in, bufio.NewScanner(out), false
	h.out.Buffer(nil, maxAnswer)
	return nil
}

// ask writes a line and reads one.
func (h *Helper) ask(line []byte) (Answer, error) {
	if _, err := h.in.Write(append(line, '\n')); err != nil {
		return Answer{}, err
	}
	if !h.out.Scan() {
		err := h.out.Err()
		if err == nil {
			err = io.ErrUnexpectedEOF
		}
		return Answer{}, fmt.Errorf("%w: %w", ErrAnswer, err)
	}
	var a Answer
	if err := json.Unmarshal(h.out.Bytes(), &a); err != nil {
		return a, fmt.Errorf("%w: %w", ErrAnswer, err)
	}
	if a.ID != h.last {
		return a, fmt.Errorf("%w: it is for batch %d, not %d", ErrAnswer, a.ID, h.last)
	}
	return a, nil
}

// end closes the helper's input and waits for it to exit. It tells whether it had to kill it.
func (h *Helper) end() (killed bool) {
	cmd := h.cmd
	h.cmd = nil
	_ = h.in.Close() // it may be broken already
	timer := time.AfterFunc(grace, func() { kill(cmd) })
	_ = cmd.Wait() // the result is in cmd.ProcessState
	return !timer.Stop()
}

// kill ends the helper with all that it started.
func kill(cmd *exec.Cmd) {
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // it may have exited
}

// Close ends the helper, if it runs.
func (h *Helper) Close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cmd != nil {
		h.end()
	}
	return nil
}

func newRequest(id int, s Spec, b Batch) Request {
	t := Request{Schema: "clsync/helper/1", ID: id, Label: s.Label, Watch: s.Watch, Dest: s.Destination, Initial: b.Initial, Changes: []RequestChange{}}
	for _, c := range b.Changes {
		one := RequestChange{Mask: c.Mask, Folder: c.Folder, Gone: c.Deleted, Deep: c.Deep}
		if utf8.ValidString(c.Path) {
			one.Path = c.Path
		} else {
			one.Bytes = base64.StdEncoding.EncodeToString([]byte(c.Path))
		}
		t.Changes = append(t.Changes, one)
	}
	return t
}
