package verdict

// Class is what kind of split brain it is.
type Class string

// The classes, from the harmless to the worst.
const (
	OneSided    Class = "one-sided"   // only one side changed more than noise
	MetaOnly    Class = "metadata"    // nothing but owners, modes, times and attributes
	Disjoint    Class = "disjoint"    // no path was changed on two sides
	Overlapping Class = "overlapping" // some paths were changed on two sides
	DeleteEdit  Class = "delete-edit" // a path was deleted here and changed there
	TypeChange  Class = "type"        // a path changed its file type
	BothRan     Class = "both-ran"    // the unit ran on two sides
	NotKnown    Class = "not-known"   // some of a side's changes are omitted from the facts
)

// Classes are those of which there is a recorded case.
var Classes = []Class{OneSided, MetaOnly, Disjoint, Overlapping, DeleteEdit, TypeChange, BothRan}

// Classify returns the worst class that fits a split. OneSided takes precedence, because a side that
// changed only noise does not count.
func Classify(sides []Side) Class {
	ran, real, omitted := 0, 0, false
	for _, s := range sides {
		if s.Ran == RanYes {
			ran++
		}
		if s.Count.Real > 0 {
			real++
		}
		omitted = omitted || s.Omitted > 0
	}
	switch {
	case real < 2:
		return OneSided
	case ran > 1:
		return BothRan
	}
	type path struct {
		side                  int
		both, deleted, exists bool
		retyped, moreThanMeta bool
	}
	paths := map[Name]path{}
	for i, s := range sides {
		for _, c := range s.Changes {
			if c.Noise {
				continue
			}
			p, ok := paths[c.Path]
			if !ok {
				p.side = i
			}
			p.both = p.both || p.side != i
			p.deleted, p.exists = p.deleted || c.Kind == Deleted, p.exists || c.Kind != Deleted
			p.retyped, p.moreThanMeta = p.retyped || c.Kind == Type, p.moreThanMeta || c.Kind != Metadata
			paths[c.Path] = p
		}
	}
	class := MetaOnly
	for _, p := range paths {
		is := MetaOnly
		switch {
		case p.retyped:
			is = TypeChange
		case p.both && p.deleted && p.exists:
			is = DeleteEdit
		case p.both && p.moreThanMeta:
			is = Overlapping
		case p.moreThanMeta:
			is = Disjoint
		}
		if rank[is] > rank[class] {
			class = is
		}
	}
	if omitted && class != TypeChange {
		return NotKnown
	}
	return class
}

var rank = map[Class]int{MetaOnly: 0, Disjoint: 1, Overlapping: 2, DeleteEdit: 3, TypeChange: 4}
