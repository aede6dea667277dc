package config

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/clsync/clsync/transfer/trust"
)

func invitation(t testing.TB) (*Config, string) {
	t.Helper()
	c, err := Parse("a.toml", `name = "a"
voters = ["a", "b"]
lease_ttl = "20s"
rsync = "/opt/rsync"
[[tree]]
name = "www"
path = "/srv/www"
ignore = ["*.tmp", "a\"b"]
unit = "*"
brake_paths = 1000000
receive_only = true
`)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := trust.NewKeys([]byte(strings.Repeat("ab", trust.KeySize/2)))
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(c.Invite(keys, "192.0.2.1:7371"))
	if err != nil {
		t.Fatal(err)
	}
	return c, string(text)
}

func TestInvitationBringsTheRules(t *testing.T) {
	a, text := invitation(t)
	inv, _, err := ReadInvitation(strings.NewReader("\ufeffWelcome {to} a\r\n" + text + "\r\nConnection closed.\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	www := inv.Trees["www"]
	if got := slices.Sorted(maps.Keys(www)); !slices.Equal(got, []string{"tree.brake_paths", "tree.ignore", "tree.path", "tree.unit"}) {
		t.Errorf("it brings %v", got)
	}
	www["tree.name"] = "www"
	b, err := Parse("b.toml", Template(inv.Settings, www))
	if err != nil {
		t.Fatal(err)
	}
	node, trees := a.Same()
	if n, ts := b.Same(); !maps.Equal(node, n) || !reflect.DeepEqual(trees, ts) || b.Trees[0].BrakePaths != 1000000 {
		t.Errorf("the invited node has\n%s", b.Show())
	}
}

// An invitation never sets machine-specific options.
func FuzzInvitation(f *testing.F) {
	_, text := invitation(f)
	f.Add(text)
	f.Add(strings.Replace(text, `"lease_ttl"`, `"rsync"`, 1))
	f.Add(strings.Replace(text, `20s`, `20s\"\nrsync = \"/x`, 1))
	f.Fuzz(func(t *testing.T, text string) {
		inv, _, err := ReadInvitation(strings.NewReader(text))
		if err != nil {
			return
		}
		if c, err := Parse("b.toml", Template(inv.Settings)); err == nil && (c.Rsync != "rsync" || c.Jail != JailAuto || len(c.Trees) > 0) {
			t.Errorf("it sets\n%s", c.Show())
		}
	})
}
