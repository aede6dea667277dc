package signature

// A Changeset is one snapshot of a node's listing and knowledge: what the other side
// lacks of it. It is taken in whole or not at all.
type Changeset struct {
	Paths []PathVersions
	Known VersionVector
	// Whole are the leaves of which Listings has all paths; nil: none.
	Whole  *LeafSet
	Pruned VersionVector
	// Since is what the cut was made from: Listings has every path of which a version
	// beyond it is listed.
	Since VersionVector
	Units []UnitState // by name, what the receiver may lack
	Runs  []Run       // that the receiver may lack
}
