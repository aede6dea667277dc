package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/verdict"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/rules"
)

// maxSocket is what fits into a unix socket's address, its closing NUL aside.
const maxSocket = 107

// checkName accepts names that are safe in a metric's label, a file name and a table.
func checkName(s string) error {
	if s == "" {
		return errors.New("missing")
	}
	if len(s) > 64 {
		return errors.New("longer than 64 bytes")
	}
	for i, c := range []byte(s) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && (i == 0 || !strings.ContainsRune("._-", rune(c))) {
			return fmt.Errorf("%q: use letters, digits, and inside also . _ -", s)
		}
	}
	return nil
}

// checkPath checks and cleans an absolute path. It accepts trailing and doubled slashes, as shell
// completion leaves them. It refuses "..", whose meaning depends on symlinks.
func checkPath(path *string) error {
	s := *path
	switch {
	case s == "":
		return errors.New("missing")
	case !filepath.IsAbs(s):
		return fmt.Errorf("%q is not absolute", s)
	case strings.IndexByte(s, 0) >= 0:
		return fmt.Errorf("%q holds NUL", s)
	case slices.Contains(strings.Split(s, "/"), ".."):
		return fmt.Errorf("%q: write %q", s, filepath.Clean(s))
	}
	*path = filepath.Clean(s)
	return nil
}

func checkRunDir(c *Config) error {
	if err := checkPath(&c.RunDir); err != nil {
		return err
	}
	if n := len(c.Socket()); n > maxSocket {
		return fmt.Errorf("the socket's path would have %d bytes; Linux takes %d", n, maxSocket)
	}
	return nil
}

func checkProgram(s string) error {
	if s == "" || strings.Contains(s, "/") && !filepath.IsAbs(s) {
		return fmt.Errorf("%q is neither a plain name nor an absolute path", s)
	}
	return nil
}

// splitAddr reads host:port with a numeric port.
func splitAddr(s string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, fmt.Errorf(`%q: want "address:port", an IPv6 address in [ ]`, s)
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("%q: the port is not a number up to 65535", s)
	}
	return host, int(n), nil
}

func checkListen(s string) error {
	host, _, err := splitAddr(s)
	if err != nil {
		return err
	}
	if host == "" {
		return nil
	}
	if _, err := netip.ParseAddr(host); err != nil {
		return fmt.Errorf("%q: %q is not an address of this machine", s, host)
	}
	return nil
}

func checkAdvertise(s string) error {
	if s == "" {
		return nil
	}
	host, port, err := splitAddr(s)
	if err != nil {
		return err
	}
	ip, err := netip.ParseAddr(host)
	if host == "" || port == 0 || err == nil && ip.IsUnspecified() {
		return fmt.Errorf("%q is not an address that a peer could dial", s)
	}
	if err != nil { // gossip carries addresses, and what a name leads to may change
		return fmt.Errorf(`%q: want an address and no name, such as "192.0.2.1:%d"`, s, port)
	}
	return nil
}

func checkLoopback(s string) error {
	if s == "" {
		return nil
	}
	host, _, err := splitAddr(s)
	if err != nil {
		return err
	}
	if ip, err := netip.ParseAddr(host); host != "localhost" && (err != nil || !ip.IsLoopback()) {
		return fmt.Errorf("%q is not a loopback address: metrics are not encrypted and ask for no password", s)
	}
	return nil
}

// checkVoters checks the names, and puts them in order: it is a set.
func checkVoters(names []string) error {
	slices.Sort(names)
	if len(names) > lease.MaxMembers {
		return fmt.Errorf("%d names; at most %d vote", len(names), lease.MaxMembers)
	}
	for i, n := range names {
		if err := checkName(n); err != nil {
			return err
		}
		if i > 0 && names[i-1] == n {
			return fmt.Errorf("%q is named twice", n)
		}
	}
	return nil
}

func checkMulticast(s string) error {
	host, port, err := splitAddr(s)
	if err != nil {
		return err
	}
	if ip, err := netip.ParseAddr(host); err != nil || !ip.Is4() || !ip.IsMulticast() || port == 0 {
		return fmt.Errorf("%q is not an IPv4 multicast group with its port", s)
	}
	return nil
}

func checkInterfaces(names []string) error {
	for _, s := range names {
		if s == "" || len(s) > 15 || strings.ContainsAny(s, "/ \t\n\x00") {
			return fmt.Errorf("%q is no interface's name", s)
		}
	}
	return nil
}

func checkGroup(s string) error {
	if s == "" {
		return nil
	}
	_, err := GroupID(s)
	return err
}

// GroupID returns the ID of a group given by name or number.
func GroupID(s string) (int, error) {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil {
		return int(n), nil
	}
	g, err := user.LookupGroup(s)
	if err != nil {
		return 0, fmt.Errorf("no group %q on this machine", s)
	}
	return strconv.Atoi(g.Gid)
}

// fillSeeds checks the seeds and adds the port where none is given.
func fillSeeds(g *Gossip) error {
	for i, s := range g.Seeds {
		if !strings.Contains(s, ":") || strings.HasPrefix(s, "[") && strings.HasSuffix(s, "]") || isAddr(s) {
			s = net.JoinHostPort(strings.Trim(s, "[]"), strconv.Itoa(GossipPort))
		}
		host, port, err := splitAddr(s)
		if err != nil {
			return err
		}
		if host == "" || port == 0 || strings.ContainsAny(host, " /@\x00") {
			return fmt.Errorf("%q is no node's address", g.Seeds[i])
		}
		g.Seeds[i] = s
	}
	return nil
}

func isAddr(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil
}

func prefixes(all []string) ([]netip.Prefix, error) {
	var ps []netip.Prefix
	for _, s := range all {
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return nil, fmt.Errorf(`%q: want a network such as "192.0.2.0/24"`, s)
		}
		if p != p.Masked() {
			return nil, fmt.Errorf("%q has bits beyond its length; write %q", s, p.Masked())
		}
		ps = append(ps, p)
	}
	return ps, nil
}

// crossCheck checks the rules that involve several options.
func (r *reader) crossCheck(c *Config) {
	if c.Observer && len(c.Trees) > 0 {
		r.fail("observer", "observer: an observer holds no trees: take out its [[tree]], or observer")
	}
	if c.Observer && !slices.Contains(c.Voters, c.Name) {
		r.fail("observer", "observer: %q is not among the voters, and does nothing else: voters = [...] must name it", c.Name)
	}
	tops := make([]string, len(c.Trees)) // resolved once: each is compared with all the others
	for i := range c.Trees {
		t := &c.Trees[i]
		key := treeKey(i)
		path := r.disks.resolve(t.Path)
		tops[i] = path
		r.checkLeases(c, t, key)
		compiled, err := rules.Compile(t.Ignore, t.Only)
		if err != nil {
			name, _, _ := strings.Cut(err.Error(), ":")
			r.fail(key+"."+name, "%v", err)
		}
		t.Rules = compiled
		r.findIdlePatterns(c, t, key)
		for j, o := range c.Trees[:i] {
			if t.Name != "" && t.Name == o.Name {
				r.fail(key+".name", "name: there are two trees %q", t.Name)
			}
			if within(path, tops[j]) || within(tops[j], path) {
				r.fail(key+".path", "path: %q and %q of tree %q lie within each other", t.Path, o.Path, o.Name)
			}
		}
		for _, own := range []struct {
			key, path string
			folder    bool
		}{{"state_dir", c.StateDir, true}, {"run_dir", c.RunDir, true}, {"key_file", c.KeyFile, false}} {
			if there := r.disks.resolve(own.path); within(there, path) && !ignored(t.Rules, path, there, own.folder) {
				r.fail(key+".path", "path: %s (%q) lies in the tree and must never be replicated: ignore it, or move it", own.key, own.path)
			}
		}
	}
	c.Replaceable = c.findReplaceable(&r.disks, tops)
}

// findIdlePatterns finds patterns that begin with the tree's own path, as in ignore =
// ["/srv/www/cache/"]. Patterns are relative to the tree's top, so these match nothing.
func (r *reader) findIdlePatterns(c *Config, t *Tree, key string) {
	for _, list := range []struct {
		name     string
		patterns []string
	}{{"ignore", t.Ignore}, {"only", t.Only}} {
		for _, p := range list.patterns {
			plain := strings.TrimPrefix(p, "!")
			rest := strings.TrimPrefix(plain, t.Path)
			if rest == plain || !strings.HasPrefix(rest, "/") {
				continue
			}
			nested := filepath.Join(t.Path, t.Path)
			if absent, answered := AskDisk(&r.disks, func() bool { _, err := os.Lstat(nested); return err != nil }); !absent || !answered {
				continue
			}
			c.Idle = append(c.Idle, Error{File: r.file, Line: r.at[key+"."+list.name],
				Msg: fmt.Sprintf("%s: %q counts from the tree's top, so it matches nothing: write %q", list.name, p, strings.TrimSuffix(p, plain)+rest)})
		}
	}
}

// IdlePolicies names the trees whose on_split_brain is never asked. That is no error, since the first release took it.
func (c *Config) IdlePolicies() (notices []string) {
	for _, t := range c.Trees {
		if t.Units.None() && t.SplitPolicy.Rule != verdict.Newest {
			notices = append(notices, fmt.Sprintf(`Tree %s has no units, so on_split_brain is never asked: in a conflict the newer file wins. `+
				`Set unit = "*" to decide for each folder at its top, or "." for the whole tree: see docs/units.md`, t.Name))
		}
	}
	return notices
}

// checkLeases checks a tree's options lease, alone and minority.
func (r *reader) checkLeases(c *Config, t *Tree, key string) {
	votes := len(c.Voters) > 0
	switch {
	case !t.Lease:
		if t.Alone == AloneClaim {
			r.fail(key+".alone", "alone: there is nothing to claim: lease = true is not set")
		}
	case !votes:
		r.fail(key+".lease", "lease: nobody votes: name all members in voters = [...], at the top, the same on all nodes")
	case !slices.Contains(c.Voters, c.Name):
		r.fail(key+".lease", "lease: this node, %q, is not among the voters", c.Name)
	case t.Units.None():
		r.fail(key+".lease", "lease: the tree has no units: set unit = \"*\", or \".\" for the tree as one")
	case t.ReceiveOnly:
		r.fail(key+".lease", "lease: the tree is receive_only here: what holds a unit must be able to send its changes")
	case t.Alone == AloneClaim && len(c.Voters) != 2:
		r.fail(key+".alone", "alone: \"claim\" is for two voters; of %d one side can have a majority", len(c.Voters))
	}
	if t.Minority != MinorityKeep && !votes {
		r.fail(key+".minority", "minority: nobody votes, so that there is no majority: name all members in voters = [...], at the top")
	}
	if t.Minority != MinorityKeep && t.Units.None() {
		r.fail(key+".minority", "minority: the tree has no units: set unit")
	}
	if t.Minority == MinorityStop && t.Hooks == "" {
		r.fail(key+".minority", "minority: \"stop-hook\" needs hooks, a folder with the programs running and stop")
	}
}

// ignored tells whether a tree's rules ignore a path inside it.
func ignored(r *rules.Rules, tree, path string, folder bool) bool {
	p, err := signature.ParsePath(strings.TrimPrefix(strings.TrimPrefix(path, tree), "/"))
	return err == nil && r.Ignored(p, folder)
}

// within tells whether path is dir or lies beneath it.
func within(path, dir string) bool {
	if path == "" || dir == "" {
		return false
	}
	return path == dir || dir == "/" || strings.HasPrefix(path, dir+"/")
}

// BoundTo returns the address of a listen option that was checked, or "" if it stands for all.
func BoundTo(listen string) string {
	host, _, _ := net.SplitHostPort(listen)
	if addr, err := netip.ParseAddr(host); err != nil || addr.IsUnspecified() {
		return ""
	}
	return host
}
