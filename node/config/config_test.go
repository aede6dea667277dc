package config

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const full = `
name = "a"
cluster = "office"
key_file = "/etc/clsync/office.key"
state_dir = "/var/lib/clsync"
run_dir = "/run/clsync"
listen = "192.0.2.1:7370"
advertise = "192.0.2.1:7370"
rsync = "/usr/local/bin/rsync"
jail = "require"
metrics = "127.0.0.1:7379"
log_format = "json"
log_level = "debug"
operators = "0"

[gossip]
listen = "[::]:7371"
seeds = ["192.0.2.2", "b.example:99", "2001:db8::1", "[2001:db8::2]"]
cidrs = ["192.0.2.0/24"]
fast = true

[multicast]
enabled = false
group = "239.1.2.3:99"
interfaces = ["eth0"]

[[tree]]
name = "www"
path = "/srv/www"
monitor = "fsnotify"
ignore = ["*.tmp"]
only = ["site"]
delay = "250ms"
big_size = "1GiB"
big_delay = "1m"
receive_only = true
scan_interval = "1h"
selinux = true

[[tree]]
name = "etc"
path = "/srv/etc"
`

func TestFull(t *testing.T) {
	c, err := Parse("f", full)
	if err != nil {
		t.Fatal(err)
	}
	if c.Name != "a" || c.Jail != JailRequire || c.LogLevel != slog.LevelDebug || !c.Gossip.Fast || c.Multicast.Enabled {
		t.Errorf("%+v", c)
	}
	if want := []string{"192.0.2.2:7371", "b.example:99", "[2001:db8::1]:7371", "[2001:db8::2]:7371"}; !slices.Equal(c.Gossip.Seeds, want) {
		t.Errorf("seeds %q", c.Gossip.Seeds)
	}
	w := c.Trees[0]
	if time.Duration(w.Delay) != 250*time.Millisecond || w.BigSize != 1<<30 || !w.ReceiveOnly || !w.SELinux || !w.Rules.Ignored("x.tmp", false) || w.Rules.Ignored("site/x", false) {
		t.Errorf("%+v", w)
	}
	e := c.Trees[1]
	if e.Monitor != MonitorAuto || e.BigSize != 128<<20 || time.Duration(e.BigDelay) != 10*time.Second || time.Duration(e.ScanInterval) != 10*time.Minute || e.Delay != 0 || e.Rules == nil {
		t.Errorf("defaults: %+v", e)
	}
	if c.Socket() != "/run/clsync/control.sock" {
		t.Error(c.Socket())
	}
}

func TestDefaults(t *testing.T) {
	c, err := Parse("f", `name = "a"`)
	if err != nil {
		t.Fatal(err)
	}
	if c.Cluster != "clsync" || c.Listen != "[::]:7370" || c.Gossip.Listen != ":7371" || !c.Multicast.Enabled || c.Multicast.Group != "239.255.73.70:7372" || c.Jail != JailAuto || c.LogLevel != slog.LevelInfo || c.LogFormat != "text" || c.Rsync != "rsync" || c.KeyFile != "/etc/clsync/cluster.key" {
		t.Errorf("%+v", c)
	}
}

func TestVoters(t *testing.T) {
	c, err := Parse("f", "name = \"b\"\nvoters = [\"c\", \"b\", \"a\"]\n[[tree]]\nname = \"w\"\npath = \"/w\"\nunit = \"*\"\nlease = true\nminority = \"hold\"")
	if err != nil {
		t.Fatal(err)
	}
	if w := c.Trees[0]; !slices.Equal(c.Voters, []string{"a", "b", "c"}) || time.Duration(c.LeaseTTL) != 15*time.Second || !w.Lease || w.Alone != AloneRefuse || w.Minority != MinorityHold {
		t.Errorf("%+v", c)
	}
	if _, err := Parse("f", "name = \"o\"\nvoters = [\"a\", \"o\"]\nobserver = true"); err != nil {
		t.Errorf("an observer: %v", err)
	}
}

func TestSystemdFolders(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", "/s/one:/s/two")
	t.Setenv("RUNTIME_DIRECTORY", "/r")
	c, err := Parse("f", `name = "a"`)
	if err != nil || c.StateDir != "/s/one" || c.RunDir != "/r" {
		t.Errorf("%+v, %v", c, err)
	}
	c, err = Parse("f", "name = \"a\"\nstate_dir = \"/mine\"")
	if err != nil || c.StateDir != "/mine" {
		t.Errorf("the file does not go before the environment: %+v, %v", c, err)
	}
}

// TestErrors: each wrong file with all that must be said about it.
func TestErrors(t *testing.T) {
	const tree = "[[tree]]\nname = \"w\"\npath = \"/w\"\n"
	tests := []struct{ name, text, want string }{
		{"syntax", "name = \"a\"\nlisten = = 3\n", "f:2: expected value but found '=' instead"},
		{"twice", "name = \"a\"\nname = \"b\"\n", "f:2: Key 'name' has already been defined."},
		{"misspelt", "nmae = \"a\"\n", `f:1: unknown key "nmae"; did you mean "name"?`},
		{"misspelt in a tree", tree + "\n# a comment\ningore = []\n", `f:6: unknown key "ingore" in [[tree]]; did you mean "ignore"?`},
		{"in the second tree", tree + "[[tree]]\nname = \"v\"\npath = \"/v\"\nbigsize = 3", `f:7: unknown key "bigsize" in [[tree]]; did you mean "big_size"?`},
		{"misspelt table", "[gosip]\nseeds = []\n", `f:1: unknown key "gosip"; did you mean "gossip"?`},
		{"elsewhere", "seeds = []\n", `f:1: unknown key "seeds"; it belongs in [gossip]`},
		{"tree's key at the top", "scan_interval = \"1m\"\n", `f:1: unknown key "scan_interval"; it belongs in [[tree]]`},
		{"top's key in a table", "[gossip]\nlog_format = \"text\"\n", `f:2: unknown key "log_format" in [gossip]; it belongs at the top, before the first table`},
		{"far from all", "zzzzzzzz = 1", `f:1: unknown key "zzzzzzzz"`},
		{"all at once", "listen = 5\njail = \"of\"\n" + tree + "delay = \"soon\"\nonly = 5\n",
			`f:1: listen: want a string in quotes, not 5
f:2: jail: "of" is none of "auto", "off", "require"; did you mean "off"?
f:6: delay: want a duration such as "250ms", "10s", "5m", "1h30m" or "30d", not "soon"
f:7: only: want a list such as ["a", "b"], not 5`},
		{"one tree only", "[tree]\nname = \"a\"\n", "f:1: tree may come more than once: write [[tree]] on a line of its own"},
		{"no table", "gossip = 3", "f:1: gossip is a table: write [gossip] on a line of its own"},
		{"missing path", "\n[[tree]]\nname = \"w\"", "f:2: path: missing"},
		{"relative path", "[[tree]]\nname = \"w\"\npath = \"srv\"", `f:3: path: "srv" is not absolute`},
		{"unclean path", "[[tree]]\nname = \"w\"\npath = \"/srv/../x/\"", `f:3: path: "/srv/../x/": write "/x"`},
		{"bad pattern", tree + "ignore = [\"ok\", \"[z-a]\"]", `f:4: ignore: pattern "[z-a]": the range 'z'-'a' is empty`},
		{"bad only", tree + "only = [\n  \"!x\",\n]", `f:4: only: pattern "!x": an exception belongs in ignore`},
		{"same name", tree + "[[tree]]\nname = \"w\"\npath = \"/v\"", `f:5: name: there are two trees "w"`},
		{"nested", tree + "[[tree]]\nname = \"v\"\npath = \"/w/v\"", `f:6: path: "/w/v" and "/w" of tree "w" lie within each other`},
		{"key in a tree", "[[tree]]\nname = \"e\"\npath = \"/etc\"", `f:3: path: key_file ("/etc/clsync/cluster.key") lies in the tree and must never be replicated: ignore it, or move it`},
		{"public metrics", `metrics = "0.0.0.0:80"`, `f:1: metrics: "0.0.0.0:80" is not a loopback address: metrics are not encrypted and ask for no password`},
		{"unicast", "[multicast]\ngroup = \"10.0.0.1:5\"", `f:2: group: "10.0.0.1:5" is not an IPv4 multicast group with its port`},
		{"cidr", "[gossip]\ncidrs = [\"10.0.0.1/8\"]", `f:2: cidrs: "10.0.0.1/8" has bits beyond its length; write "10.0.0.0/8"`},
		{"seed", "[gossip]\nseeds = [\"a:b\"]", `f:2: seeds: "a:b": the port is not a number up to 65535`},
		{"advertise", `advertise = "0.0.0.0:7370"`, `f:1: advertise: "0.0.0.0:7370" is not an address that a peer could dial`},
		{"listen", `listen = "a.example:7370"`, `f:1: listen: "a.example:7370": "a.example" is not an address of this machine`},
		{"rsync", `rsync = "bin/rsync"`, `f:1: rsync: "bin/rsync" is neither a plain name nor an absolute path`},
		{"name", `name = "-a"`, `f:1: name: "-a": use letters, digits, and inside also . _ -`},
		{"group", `operators = "no-such-group"`, `f:1: operators: no group "no-such-group" on this machine`},
		{"level", `log_level = "debgu"`, `f:1: log_level: "debgu" is none of "debug", "info", "warn", "error"; did you mean "debug"?`},
		{"bool", tree + `receive_only = "maybe"`, `f:4: receive_only: want true or false, not "maybe"`},
		{"size", tree + `big_size = "big"`, `f:4: big_size: want a size such as "512KiB", "128MiB" or "1.5GB", not "big"`},
		{"a name advertised", `advertise = "a.example:7370"`, `f:1: advertise: "a.example:7370": want an address and no name, such as "192.0.2.1:7370"`},
		{"no quotes", "# first\nname = www # ours", `f:2: name: put it in quotes: name = "www"`},
		{"a path without quotes", "[[tree]]\nname = \"w\"\npath = /srv/www\r\n", `f:3: path: put it in quotes: path = "/srv/www"`},
		{"yes", tree + "receive_only = yes", `f:4: receive_only: want true or false, not yes`},
		{"a duration without its unit", tree + "keep_for = 30", `f:4: keep_for: 30 of what? Write "30s", "30m", "30h" or "30d"`},
		{"a number", tree + `brake_percent = "60%"`, `f:4: brake_percent: want a whole number, not "60%"`},
		{"never", tree + `scan_interval = "0s"`, `f:4: scan_interval: 0s is not between 1s and 720h`},
		{"lease without voters", "name = \"a\"\n" + tree + "unit = \"*\"\nlease = true", `f:6: lease: nobody votes: name all members in voters = [...], at the top, the same on all nodes`},
		{"lease of a stranger", "name = \"a\"\nvoters = [\"b\", \"c\"]\n" + tree + "unit = \"*\"\nlease = true", `f:7: lease: this node, "a", is not among the voters`},
		{"lease without units", "name = \"a\"\nvoters = [\"a\"]\n" + tree + "lease = true", `f:6: lease: the tree has no units: set unit = "*", or "." for the tree as one`},
		{"lease of a receiver", "name = \"a\"\nvoters = [\"a\"]\n" + tree + "unit = \".\"\nreceive_only = true\nlease = true", `f:8: lease: the tree is receive_only here: what holds a unit must be able to send its changes`},
		{"alone of three", "name = \"a\"\nvoters = [\"c\", \"b\", \"a\"]\n" + tree + "unit = \"*\"\nlease = true\nalone = \"claim\"", `f:8: alone: "claim" is for two voters; of 3 one side can have a majority`},
		{"alone without lease", tree + `alone = "claim"`, `f:4: alone: there is nothing to claim: lease = true is not set`},
		{"minority without voters", tree + "unit = \"*\"\nminority = \"hold\"", `f:5: minority: nobody votes, so that there is no majority: name all members in voters = [...], at the top`},
		{"minority without hooks", "voters = [\"a\"]\n" + tree + "unit = \"*\"\nminority = \"stop-hook\"", `f:6: minority: "stop-hook" needs hooks, a folder with the programs running and stop`},
		{"observer with trees", "name = \"a\"\nvoters = [\"a\"]\nobserver = true\n" + tree, `f:3: observer: an observer holds no trees: take out its [[tree]], or observer`},
		{"observer without a vote", "name = \"a\"\nobserver = true", `f:2: observer: "a" is not among the voters, and does nothing else: voters = [...] must name it`},
		{"voter twice", `voters = ["a", "a"]`, `f:1: voters: "a" is named twice`},
		{"voter's name", `voters = ["a b"]`, `f:1: voters: "a b": use letters, digits, and inside also . _ -`},
		{"term", `lease_ttl = "5m"`, `f:1: lease_ttl: 5m is not between 1s and 1m`},
		{"split brain", tree + `on_split_brain = "newset"`, `f:4: on_split_brain: "newset" is none of "newest", "most-changes", "prefer:NODE", "manual", or the full path of a program`},
		{"split brain by nobody", tree + `on_split_brain = "prefer:-x"`, `f:4: on_split_brain: "-x": use letters, digits, and inside also . _ -`},
		{"split brain by a folder's program", tree + `on_split_brain = "/etc/../x"`, `f:4: on_split_brain: "/etc/../x": write "/x"`},
		{"split brain as nobody known", tree + `split_brain_user = "no-such-user"`, `f:4: split_brain_user: no user "no-such-user" on this machine`},
		{"socket", `run_dir = "/` + strings.Repeat("x", 100) + `"`, "f:1: run_dir: the socket's path would have 114 bytes; Linux takes 107"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Parse("f", tt.text)
			if _, ok := errors.AsType[Errors](err); !ok {
				t.Fatalf("got %v", err)
			}
			if diff := cmp.Diff(tt.want, err.Error()); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestKeyLeftOut: /etc can be a tree if the rules leave the key out.
func TestKeyLeftOut(t *testing.T) {
	for _, rules := range []string{`only = ["passwd", "shadow"]`, `ignore = ["/clsync/"]`, `ignore = ["*.key"]`} {
		if _, err := Parse("f", "[[tree]]\nname = \"e\"\npath = \"/etc\"\n"+rules); err != nil {
			t.Errorf("%s: %v", rules, err)
		}
	}
}

// TestLinkedPaths: what is one folder by a link is one folder, there already or not.
func TestLinkedPaths(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "www/sub"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("www", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	tree := fmt.Sprintf("[[tree]]\nname = \"w\"\npath = \"%s/www\"\n", dir)
	for _, tt := range []struct{ path, state, want string }{
		{"link", "state", `f:7: path: "D/link" and "D/www" of tree "w" lie within each other`},
		{"link/sub", "state", `f:7: path: "D/link/sub" and "D/www" of tree "w" lie within each other`},
		{"link/new/one", "state", `f:7: path: "D/link/new/one" and "D/www" of tree "w" lie within each other`},
		{"other", "link/state", `f:4: path: state_dir ("D/link/state") lies in the tree and must never be replicated: ignore it, or move it`},
	} {
		text := fmt.Sprintf("state_dir = \"%s/%s\"\n%s[[tree]]\nname = \"v\"\npath = \"%s/%s\"\n", dir, tt.state, tree, dir, tt.path)
		_, err := Parse("f", text)
		if err == nil {
			t.Errorf("%s, %s: accepted", tt.path, tt.state)
		} else if diff := cmp.Diff(tt.want, strings.ReplaceAll(err.Error(), dir, "D")); diff != "" {
			t.Error(diff)
		}
	}
}

// TestAsTyped: what can mean only one thing is taken, however it is written, and Show says
// how it was read.
func TestAsTyped(t *testing.T) {
	const tree = "[[tree]]\nname = \"w\"\npath = \"/w\"\n"
	for typed, want := range map[string]string{
		`log_level = "INFO"`:                      `log_level = "info"`,
		`jail = "Require"`:                        `jail = "require"`,
		`state_dir = "/var//lib/clsync/"`:         `state_dir = "/var/lib/clsync"`,
		"[gossip]\nseeds = \"b\"":                 `seeds = ["b:7371"]`,
		"[multicast]\nenabled = \"off\"":          `enabled = false`,
		"[[tree]]\nname = \"w\"\npath = \"/w/\"":  `path = "/w"`,
		tree + `keep_size = "10G"`:                `keep_size = "10GiB"`,
		tree + `keep_size = "512m"`:               `keep_size = "512MiB"`,
		tree + `keep_size = "10 gb"`:              `keep_size = "9765625KiB"`,
		tree + `big_delay = "10 sec"`:             `big_delay = "10s"`,
		tree + `big_delay = "1 h 30 min"`:         `big_delay = "1h30m"`,
		tree + `big_delay = "5min"`:               `big_delay = "5m"`,
		tree + `keep_for = "2w"`:                  `keep_for = "336h"`,
		tree + `keep_for = 0`:                     `keep_for = "0s"`,
		tree + `brake_percent = "60"`:             `brake_percent = 60`,
		tree + `receive_only = "Yes"`:             `receive_only = true`,
		tree + `ignore = "*.tmp"`:                 `ignore = ["*.tmp"]`,
		tree + `reserve = "AUTO"`:                 `reserve = "auto"`,
		tree + `reserve = "1 TiB"`:                `reserve = "1TiB"`,
		tree + `on_split_brain = "/x/a\\u0001\""`: `on_split_brain = "/x/a\\u0001\""`,
	} {
		c, err := Parse("f", "\ufeff"+strings.ReplaceAll(typed, "\n", "\r\n"))
		if err != nil {
			t.Errorf("%s: %v", typed, err)
			continue
		}
		text := c.Show()
		if !strings.Contains(text, "\n"+want+"\n") {
			t.Errorf("%s: not read as %s", typed, want)
		}
		if back, err := Parse("f", text); err != nil || !Diff(c, back).None() {
			t.Errorf("%s: Show wrote another configuration: %v\n%s", typed, err, text)
		}
	}
}

// TestIdle: a pattern that begins with the tree's path counts from its top all the same.
func TestIdle(t *testing.T) {
	dir := t.TempDir()
	text := fmt.Sprintf("[[tree]]\nname = \"w\"\npath = %q\nignore = [\"/cache/\", %q]\n", dir, "!"+dir+"/cache/")
	c, err := Parse("f", text)
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf(`f:4: ignore: %q counts from the tree's top, so it matches nothing: write "!/cache/"`, "!"+dir+"/cache/"); c.Idle.Error() != want {
		t.Errorf("%s\nwant %s", c.Idle, want)
	}
	if err := os.MkdirAll(filepath.Join(dir, dir), 0o755); err != nil { // as in a container's root
		t.Fatal(err)
	}
	if c, err := Parse("f", text); err != nil || len(c.Idle) > 0 {
		t.Errorf("%v, %v", c.Idle, err)
	}
}

func TestLoadMissing(t *testing.T) {
	_, err := Load(filepath.Join(t.TempDir(), "none"))
	if !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

func TestUnits(t *testing.T) {
	for in, want := range map[string]string{"0s": "0s", "10s": "10s", "5m": "5m", "1h30m": "1h30m", "30d": "720h", "250ms": "250ms", "60m": "1h"} {
		if d, err := ParseDuration(in); err != nil || d.String() != want {
			t.Errorf("ParseDuration(%q) = %s, %v", in, d, err)
		}
	}
	for in, want := range map[string]Size{"0": 0, "512": 512, "64KiB": 64 << 10, "128 MiB": 128 << 20, "1.5GB": 1.5e9, "2B": 2} {
		if s, err := ParseSize(in); err != nil || s != want {
			t.Errorf("ParseSize(%q) = %d, %v", in, s, err)
		}
	}
	for _, bad := range []string{"", "B", "-1", "nan", "inf", "1e3", "0x10", "1.2.3", "99999999TiB"} {
		if s, err := ParseSize(bad); err == nil {
			t.Errorf("ParseSize(%q) = %d", bad, s)
		}
	}
	for _, s := range []Size{0, 1, 1023, 1 << 10, 128 << 20, 3 << 30} {
		if back, err := ParseSize(s.String()); err != nil || back != s {
			t.Errorf("%d is written %s and read %d, %v", s, s, back, err)
		}
	}
}

func TestDiff(t *testing.T) {
	before, err := Parse("f", full)
	if err != nil {
		t.Fatal(err)
	}
	if d := Diff(before, before); !d.None() {
		t.Errorf("nothing changed: %+v", d)
	}
	text := strings.NewReplacer(
		`log_level = "debug"`, `log_level = "warn"`,
		`listen = "192.0.2.1:7370"`, `listen = "192.0.2.9:7370"`,
		`ignore = ["*.tmp"]`, `ignore = ["*.bak"]`,
		`"/srv/www"`, `"/srv/new"`,
		`name = "etc"`, `name = "spool"`,
		`fast = true`, `fast = false`,
		`seeds = ["192.0.2.2",`, `seeds = [`,
	).Replace(full)
	now, err := Parse("f", text)
	if err != nil {
		t.Fatal(err)
	}
	want := Changes{
		Live:    []string{"log_level", "gossip.seeds", "tree www: ignore"},
		Restart: []string{"listen", "gossip.fast", "tree www: path"},
		Added:   []string{"spool"},
		Removed: []string{"etc"},
	}
	if diff := cmp.Diff(want, Diff(before, now)); diff != "" {
		t.Error(diff)
	}
	e := Effective(before, now)
	if e.Listen != before.Listen || e.LogLevel != slog.LevelWarn || e.Trees[0].Path != "/srv/www" || !e.Trees[0].Rules.Ignored("x.bak", false) || e.Trees[1].Name != "spool" {
		t.Errorf("%+v", e)
	}
	if units, err := Parse("f", strings.Replace(text, `ignore = ["*.bak"]`, `unit = "*"`, 1)); err != nil {
		t.Error(err)
	} else if u := Effective(before, units).Trees[0]; u.Unit != before.Trees[0].Unit || !u.Units.None() {
		t.Errorf("units are taken over without a restart: %q", u.Unit)
	}
	if now.Listen != "192.0.2.9:7370" || now.Trees[0].Path != "/srv/new" {
		t.Error("Effective changed its argument")
	}
}

func TestTemplateIsAConfiguration(t *testing.T) {
	text := Template(Settings{"name": "a"}, Settings{"tree.name": "www", "tree.path": "/srv/www"})
	c, err := Parse("f", text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	if c.Name != "a" || len(c.Trees) != 1 || c.Trees[0].Path != "/srv/www" {
		t.Errorf("%+v", c)
	}
	// What is commented out must be right as well.
	var all strings.Builder
	for line := range strings.Lines(Template(Settings{"name": "a"})) {
		if s, ok := strings.CutPrefix(line, "# "); ok && (strings.Contains(s, " = ") || strings.HasPrefix(s, "[[")) {
			line = s
		}
		all.WriteString(line)
	}
	if _, err := Parse("f", strings.ReplaceAll(all.String(), `"adm"`, `"0"`)); err != nil {
		t.Errorf("%v\n%s", err, all.String())
	}
}

func TestLines(t *testing.T) {
	text := "a = \"\"\"x\n\\\"\"\"\"\n" + // 1-2: a closing quote after an escaped one
		"b = [ # ]\n '[', \"]\",\n]\n" + // 3-5
		"[t] # [x]\n\"k y\" = {a = 1, b = \"}\"}\n" + // 6-7
		"[[r]]\nx = '''\n]]'''\nd.e = 1\n[[r]]\nx = 1" // 8-13
	want := map[string]int{"a": 1, "b": 3, "t": 6, "t.k y": 7, "r[0]": 8, "r[0].x": 9, "r[0].d": 11, "r[0].d.e": 11, "r[1]": 12, "r[1].x": 13}
	if diff := cmp.Diff(want, keyLines(text)); diff != "" {
		t.Error(diff)
	}
}

// FuzzParse: no text makes the reader hang or panic, and what it takes, it can say.
func FuzzParse(f *testing.F) {
	f.Add(full)
	f.Add("a = \"\"\"x\n\\\"\"\"\"\n[t]\n[[r]]\nx = '''\n]]'''")
	f.Add("gossip = {seeds = [\"a\"]}\ntree = [{name = \"x\"}]\n")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := Parse("f", text)
		var errs Errors
		if err != nil && (!errors.As(err, &errs) || len(errs) == 0) {
			t.Fatalf("an error of another kind: %v", err)
		}
		if err == nil && !Diff(c, c).None() {
			t.Fatal("it differs from itself")
		}
	})
}

func TestReserveAndBrake(t *testing.T) {
	tree := "[[tree]]\nname = \"w\"\npath = \"/w\"\n"
	for line, want := range map[string]int64{
		"": 1 << 30, `reserve = "auto"`: 1 << 30, `reserve = "3GiB"`: 3 << 30, "reserve = 0": 0, "reserve = 4096": 4096,
	} {
		c, err := Parse("f", tree+line+"\n")
		if err != nil {
			t.Errorf("%s: %v", line, err)
		} else if got := c.Trees[0].Reserve.Of(1 << 40); got != want {
			t.Errorf("%s keeps %d free, want %d", line, got, want)
		} else if b := c.Trees[0]; b.BrakePercent != 50 || b.BrakePaths != 1000 {
			t.Errorf("the brake is %d %%, %d paths", b.BrakePercent, b.BrakePaths)
		}
	}
	if small := (Reserve{Auto: true}).Of(400 << 20); small != 4<<20 {
		t.Errorf("%d are kept free of 400 MiB", small)
	}
	for _, line := range []string{`reserve = "much"`, "reserve = -1", "reserve = true", "brake_percent = 0", "brake_percent = 101",
		`brake_percent = "50%"`, "brake_percent = 1.5", "brake_paths = -1"} {
		if _, err := Parse("f", tree+line+"\n"); err == nil {
			t.Errorf("%s was taken", line)
		}
	}
}

func TestIdlePolicies(t *testing.T) {
	for tree, idle := range map[string]bool{
		``:                            false,
		`on_split_brain = "newest"`:   false,
		`on_split_brain = "prefer:a"`: true,
		`on_split_brain = "manual"` + "\nunit = \"file\"": true,
		`on_split_brain = "manual"` + "\nunit = \"*\"":    false,
	} {
		c, err := Parse("f", "name = \"a\"\n[[tree]]\nname = \"w\"\npath = \"/srv/w\"\n"+tree)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.IdlePolicies(); len(got) > 0 != idle {
			t.Errorf("%s: %q", tree, got)
		}
	}
}
