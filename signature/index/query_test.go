package index

import (
	"testing"

	"github.com/clsync/clsync/signature"
)

// A lookup does not pass over the other keys that were removed since the last commit. It would copy each.
func TestLookupsIgnoreOtherRemovedKeys(t *testing.T) {
	const n = 2000
	s := mustOpen(t, fastDir(t), here)
	defer closed(t, s)
	fill(t, s, n)
	for i := range n {
		s.Put(signature.Record{Path: samplePath(i)})
	}
	r := sample(0)
	none := func(p signature.Path) bool {
		t.Errorf("%s is found", p)
		return false
	}
	for name, find := range map[string]func(){
		"dot":   func() { s.ByDot(r.Versions[0].Dot, none) },
		"hash":  func() { s.ByHash(r.OnDisk.Hash, none) },
		"inode": func() { s.ByInode(r.Stat.Dev, r.Stat.Ino, none) },
		"leaf":  func() { s.ByLeaf(signature.LeafOf(r.Path), none) },
	} {
		if allocs := testing.AllocsPerRun(1, find); allocs > 50 {
			t.Errorf("by %s: %v allocations", name, allocs)
		}
	}
}
