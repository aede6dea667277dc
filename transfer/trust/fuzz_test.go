package trust

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func FuzzKeys(f *testing.F) {
	k := keys(f, key(f))
	f.Add(string(k.Text()))
	f.Add(string(k.ForObserver("c").Text()))
	f.Fuzz(func(t *testing.T, text string) {
		k, err := ParseKeys(text)
		if err != nil {
			return
		}
		if again, err := ParseKeys(string(k.Text())); err != nil || !bytes.Equal(again.Gossip("c")[0], k.Gossip("c")[0]) {
			t.Errorf("written and read again: %v", err)
		}
	})
}

func FuzzNodes(f *testing.F) {
	f.Add([]byte(`{"version":1,"nodes":[{"name":"a","id":"7936ba2eb687ee21b4e7e6391277f161","removed":true}]}`))
	file := filepath.Join(f.TempDir(), "nodes.json")
	f.Fuzz(func(t *testing.T, text []byte) {
		defer os.Remove(file)
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		nodes, err := OpenNodes(file)
		if err != nil {
			return
		}
		for _, n := range nodes.List() {
			if err := nodes.Check(n.Name, n.ID); (err != nil) != n.Removed {
				t.Errorf("%+v: %v", n, err)
			}
		}
	})
}
