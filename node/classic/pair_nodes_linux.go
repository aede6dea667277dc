package classic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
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
type nodes struct{ both [2]*node.Node }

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
	for i, n := range ns.both {
		g.Go(func() error { return n.Run(ctx) })
		g.Go(func() error { return n.Meet(ctx, ns.both[1-i]) })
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

// openNodes creates both nodes, or none.
func openNodes(c *Config, p *pair, keyFile string, log *slog.Logger, version string) (both [2]*node.Node, err error) {
	var configs [2]*config.Config
	for i, folder := range p.folders {
		if configs[i], err = nodeConfig(c, p.dir, keyFile, folder, i); err != nil {
			return both, err
		}
	}
	if both[0], err = node.New(configs[0], log.With("folder", p.folders[0]), version); err != nil {
		return both, err
	}
	if both[1], err = node.New(configs[1], log.With("folder", p.folders[1]), version); err != nil {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		return both, errors.Join(err, both[0].Run(ctx)) // only Run closes what a node has opened
	}
	return both, nil
}

// nodeConfig leaves the ports to the kernel: one that is chosen beforehand may be taken before the node listens.
func nodeConfig(c *Config, dir, keyFile, folder string, i int) (*config.Config, error) {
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
listen = "127.0.0.1:0"
fast = true

[multicast]
enabled = false

[[tree]]
name = "pair"
path = %s
delay = %q
`, i, keyFile, state, state, c.Handler, tomlString(folder), config.Duration(delay))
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
