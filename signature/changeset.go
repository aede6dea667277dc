package signature

// A Changeset is the part of a node's index that a peer lacks, read at one instant together
// with the node's version vector. The peer merges it whole or not at all.
type Changeset struct {
	Paths []PathVersions
	Known VersionVector
	// Whole names the leaves of which Paths has every path; nil: none.
	Whole  *LeafSet
	Pruned VersionVector
	// Since is the base of the changeset: Paths has every path with a version beyond it.
	Since VersionVector
	Units []UnitState // those that the receiver may lack, sorted by name
	Runs  []Run       // those that the receiver may lack
}
