package classic

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// The control socket speaks one JSON object a line: {"command": "status"} is
// answered by {"ok": true, "state": {...}}. The commands are status, pause, resume,
// resync, rehash, dump (with "path"), set (with "key" and "value"), quit and
// terminate. What may be set is label, delay-collect, delay-collect-bigfile,
// delay-sync, retries and timeout-sync.

const (
	maxClients = 16
	maxRequest = 64 << 10 // bytes of a line
	askWait    = 30 * time.Second
)

type request struct {
	Command string `json:"command"`
	Path    string `json:"path,omitempty"`
	Key     string `json:"key,omitempty"`
	Value   string `json:"value,omitempty"`
}

type reply struct {
	OK    bool   `json:"ok"`
	Error string `json:"error,omitempty"`
	State *State `json:"state,omitempty"`
}

// listen opens the socket. A socket that nobody answers at is replaced; anything
// else at that path is left alone.
func (p *Program) listen(ctx context.Context, c *Config) error {
	if fi, err := os.Lstat(c.Socket); err == nil {
		if fi.Mode()&fs.ModeSocket == 0 {
			return fmt.Errorf("%s is there and no socket: %w", c.Socket, syscall.EEXIST)
		}
		if conn, err := net.DialTimeout("unix", c.Socket, time.Second); err == nil {
			conn.Close()
			return fmt.Errorf("another instance answers at %s: %w", c.Socket, syscall.EADDRINUSE)
		}
		if err := os.Remove(c.Socket); err != nil {
			return err
		}
	}
	// Create the socket with mode 0, so that nobody connects before its owner and mode are set.
	old := syscall.Umask(0o777)
	l, err := net.Listen("unix", c.Socket)
	syscall.Umask(old)
	if err != nil {
		return err
	}
	if err := ownSocket(c); err != nil {
		return errors.Join(err, l.Close())
	}
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	serving.Go(func() { p.serve(ctx, l, &serving) })
	p.undo = append(p.undo, func() error {
		cancel()
		err := l.Close()
		serving.Wait()
		return err
	})
	return nil
}

func ownSocket(c *Config) error {
	if c.SocketOwn != "" {
		name, group, _ := strings.Cut(c.SocketOwn, ":")
		uid, gid := -1, -1
		if u, err := user.Lookup(name); err == nil {
			name = u.Uid
		}
		if g, err := user.LookupGroup(group); err == nil {
			group = g.Gid
		}
		var err error
		if uid, err = strconv.Atoi(name); err != nil {
			return fmt.Errorf("owner of the socket: no such user: %s: %w", name, syscall.EINVAL)
		}
		if group != "" {
			if gid, err = strconv.Atoi(group); err != nil {
				return fmt.Errorf("owner of the socket: no such group: %s: %w", group, syscall.EINVAL)
			}
		}
		if err := os.Chown(c.Socket, uid, gid); err != nil {
			return err
		}
	}
	return os.Chmod(c.Socket, c.SocketMode)
}

func (p *Program) serve(ctx context.Context, l net.Listener, serving *sync.WaitGroup) {
	slots := make(chan struct{}, maxClients)
	for {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil {
				p.log.Error("control socket", "err", err)
			}
			return
		}
		select {
		case slots <- struct{}{}:
		default:
			conn.Close() // too many ask at once
			continue
		}
		serving.Go(func() {
			defer func() { <-slots }()
			defer conn.Close()
			stop := context.AfterFunc(ctx, func() { conn.Close() })
			defer stop()
			p.answer(ctx, conn)
		})
	}
}

func (p *Program) answer(ctx context.Context, conn io.ReadWriter) {
	in := bufio.NewScanner(conn)
	in.Buffer(nil, maxRequest)
	out := json.NewEncoder(conn)
	for in.Scan() {
		var q request
		r := reply{OK: true}
		if err := json.Unmarshal(in.Bytes(), &q); err != nil {
			r = reply{Error: "no JSON object, as {\"command\": \"status\"}: " + err.Error()}
		} else if err := p.obey(ctx, q, &r); err != nil {
			r = reply{Error: err.Error()}
		}
		if out.Encode(r) != nil {
			return // the client has disconnected
		}
	}
}

func (p *Program) obey(ctx context.Context, q request, r *reply) error {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	var failed error
	commands := map[string]func(*Program){
		"status":    func(p *Program) {},
		"pause":     func(p *Program) { p.paused = true },
		"resume":    func(p *Program) { p.resume() },
		"resync":    func(p *Program) { p.full = true },
		"rehash":    func(p *Program) { p.reread() },
		"quit":      func(p *Program) { p.flush() },
		"terminate": func(p *Program) { p.terminate() },
		"dump":      func(p *Program) { failed = p.dump(q.Path) },
		"set":       func(p *Program) { failed = p.set(q.Key, q.Value) },
	}
	do := commands[q.Command]
	if do == nil {
		return fmt.Errorf("no such command: %q; there are %s", q.Command, strings.Join(slices.Sorted(maps.Keys(commands)), ", "))
	}
	if err := p.ask(ctx, func(p *Program) {
		do(p)
		s := p.state(false)
		r.State = &s
	}); err != nil {
		return err
	}
	return failed
}

// resume ends a pause by the control socket.
func (p *Program) resume() {
	p.paused = false
	if p.status.reason() == pausedBySocket {
		p.hold("")
	}
}

// set changes one option of the running program.
func (p *Program) set(key, value string) error {
	c := *p.cfg.Load()
	if key == "label" {
		c.Label = value
		p.cfg.Store(&c)
		return nil
	}
	n, err := strconv.ParseUint(value, 10, 31)
	d := time.Duration(n) * time.Second
	switch key {
	case "delay-collect":
		c.Collect = d
	case "delay-collect-bigfile":
		c.CollectBig = d
	case "delay-sync":
		c.Gap = d
	case "timeout-sync":
		c.Timeout = d
	case "retries":
		c.Retries = int(n)
	default:
		return fmt.Errorf("%q cannot be set while the program runs", key)
	}
	if err != nil {
		return fmt.Errorf("%q is no whole number", value)
	}
	p.cfg.Store(&c)
	return nil
}
