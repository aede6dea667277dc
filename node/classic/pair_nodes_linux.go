package classic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/trust"
)

// defaultCollect is the default of --delay-collect. Two-way replication uses no delay in its place,
// because a waiting file can be edited on the other side meanwhile.
const defaultCollect = 30 * time.Second

// nodes keep two folders of this host the same, one for each, over loopback.
type nodes struct{ both []*node.Node }

func newNodes(c *Config, p *pair, log *slog.Logger, version string) (*nodes, error) {
	keyFile := filepath.Join(p.dir, "cluster.key")
	if err := makeKey(keyFile); err != nil {
		return nil, fmt.Errorf("make a key for the pair: %w", err)
	}
	both, err := openNodes(c, p, keyFile, log, version)
	if err != nil {
		return nil, err
	}
	return &nodes{both}, nil
}

// run runs both until ctx ends.
func (ns *nodes) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, n := range ns.both {
		g.Go(func() error { return n.Run(ctx) })
	}
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// halted returns why one of the two trees is stopped; "" if neither is.
func (ns *nodes) halted(ctx context.Context) string {
	for _, n := range ns.both {
		s, err := n.Status(ctx)
		if err != nil {
			return ""
		}
		for _, t := range s.Trees {
			if t.State == control.Stopped {
				return t.Path + ": " + t.Reason
			}
		}
	}
	return ""
}

// resync makes both nodes scan and compare their trees.
func (ns *nodes) resync(ctx context.Context) {
	for _, n := range ns.both {
		_, _ = n.Resync(ctx, "") // it fails only during shutdown
	}
}

func makeKey(file string) error {
	if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	key, err := trust.GenerateClusterKey()
	if err != nil {
		return err
	}
	keys, err := trust.NewKeys(key)
	if err != nil {
		return err
	}
	return trust.WriteKeyFile(file, keys)
}

// openNodes creates both nodes on free ports. If another process takes a port first, it tries other ports.
func openNodes(c *Config, p *pair, keyFile string, log *slog.Logger, version string) ([]*node.Node, error) {
	var err error
	for range 5 {
		var gossip [2]string
		for i := range gossip {
			if gossip[i], err = freePort(); err != nil {
				return nil, err
			}
		}
		var nodes []*node.Node
		for i, folder := range p.folders {
			var cfg *config.Config
			if cfg, err = nodeConfig(c, p.dir, keyFile, folder, i, gossip); err != nil {
				return nil, err
			}
			var n *node.Node
			if n, err = node.New(cfg, log.With("folder", folder), version); err != nil {
				break
			}
			nodes = append(nodes, n)
		}
		if err == nil {
			return nodes, nil
		}
		for _, n := range nodes { // only Run closes what a node has opened
			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			err = errors.Join(err, n.Run(ctx))
		}
		if !errors.Is(err, syscall.EADDRINUSE) && !strings.Contains(err.Error(), "address already in use") {
			return nil, err
		}
	}
	return nil, err
}

func freePort() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	return l.Addr().String(), nil
}

func nodeConfig(c *Config, dir, keyFile, folder string, i int, gossip [2]string) (*config.Config, error) {
	state := filepath.Join(dir, strconv.Itoa(i))
	delay := c.Collect
	if delay == defaultCollect {
		delay = 0
	}
	text := fmt.Sprintf(`name = "folder-%d"
cluster = "pair"
key_file = %q
state_dir = %q
run_dir = %q
listen = "127.0.0.1:0"
rsync = %q

[gossip]
listen = %q
seeds = [%q]
fast = true

[multicast]
enabled = false

[[tree]]
name = "pair"
path = %s
delay = %q
`, i, keyFile, state, state, c.Handler, gossip[i], gossip[1-i], tomlString(folder), config.Duration(delay))
	return config.Parse(filepath.Join(state, "clsync.toml"), text)
}

// tomlString writes a basic string of TOML.
func tomlString(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r < 0x20 || r == 0x7f:
			fmt.Fprintf(&b, `\u%04X`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String() + `"`
}

// openAside creates the folder for files that are overwritten at the destination before this instance
// meets its partner.
func openAside(destination string) (string, error) {
	r, err := inspect.OpenRoot(destination, inspect.RootConfig{})
	if err != nil {
		return "", err
	}
	defer r.Close()
	private, err := r.OpenPrivate()
	if err != nil {
		return "", err
	}
	defer private.Close()
	dir := filepath.Join(destination, signature.Private, "aside")
	if err := unix.Mkdirat(int(private.Fd()), "aside", 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return "", &os.PathError{Op: "mkdir", Path: dir, Err: err}
	}
	return dir, nil
}
