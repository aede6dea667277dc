package replica

import "github.com/clsync/clsync/signature"

// A folder wins over its deletion or replacement while any path beneath has a live version, even a losing one. A verdict
// would make that final. So it waits for the verdicts beneath if those are about to leave the folder empty.

// deletionWins reports whether a path is absent once its conflict is decided and nothing beneath is live.
func deletionWins(r signature.Record) bool {
	return len(r.Versions) == 0 || !r.Versions[0].Sig.Exists()
}

// leaving counts for each folder the live children that the open conflicts are about to delete.
func (re *resolver) leaving() map[signature.Path]int {
	count := map[signature.Path]int{}
	for p, k := range re.open {
		if !k.deletes || re.live[p] > 0 {
			continue
		}
		for parent, ok := p.Parent(); ok; parent, ok = parent.Parent() {
			if count[parent]++; count[parent] < re.live[parent] || !deletionWins(re.get(parent)) {
				break
			}
		}
	}
	return count
}

// awaitsPathsBeneath reports whether a folder wins the conflict of r only by children that are leaving.
func (re *resolver) awaitsPathsBeneath(r signature.Record, leaving map[signature.Path]int) bool {
	return r.Versions[0].Sig.Type != signature.Folder && leaving[r.Path] > 0 && leaving[r.Path] == re.live[r.Path]
}
