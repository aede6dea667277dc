package config

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// TestSame checks the settings that nodes compare against their documentation.
func TestSame(t *testing.T) {
	met := []string{"cluster", "key_file", "name", "group"} // nodes that differ in these do not meet, or compare nothing
	said := append(toldSame(nodeOptions), append(toldSame(multicastOptions), toldSame(treeOptions)...)...)
	for _, key := range said {
		if !slices.Contains(slices.Concat(met, sameNode, sameTree), key) {
			t.Errorf("%s is to be the same on all nodes, and is not compared", key)
		}
	}
	c, err := Parse("f", `name = "a"
voters = ["b", "a"]
[[tree]]
name = "www"
path = "/srv/www"
unit = "*"
lease = true
ignore = ["*.tmp", "a\"b"]
`)
	if err != nil {
		t.Fatal(err)
	}
	node, trees := c.Same()
	if want := map[string]string{"voters": `["a", "b"]`, "lease_ttl": `"15s"`}; !maps.Equal(node, want) {
		t.Errorf("%v, want %v", node, want)
	}
	want := map[string]string{"ignore": `["*.tmp", "a\"b"]`, "only": "[]", "unit": `"*"`, "lease": "true", "on_split_brain": `"newest"`}
	if !maps.Equal(trees["www"], want) {
		t.Errorf("%v, want %v", trees["www"], want)
	}
}

func toldSame[T any](options []option[T]) (keys []string) {
	for _, o := range options {
		if strings.Contains(strings.ToLower(o.doc), "the same on all nodes") {
			keys = append(keys, o.key)
		}
	}
	return keys
}
