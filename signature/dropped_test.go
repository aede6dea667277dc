package signature

import "testing"

// What a user has put at the path meanwhile must not leave a signature that no path can have.
func TestStoredKeepsSignaturesValid(t *testing.T) {
	found := Metadata{Mode: 0o777, UID: 1, GID: 2, MTime: 3}
	for _, c := range []struct {
		found, want Type
		stored      Metadata
	}{
		{File, File, found},
		{Unknown, File, found},
		{Folder, File, Metadata{}},
		{Unknown, Symlink, Metadata{UID: 1, GID: 2, MTime: 3}},
		{Unknown, Absent, Metadata{}},
	} {
		l := Inspection{Sig: Signature{Type: c.found, Metadata: found}, Dropped: DroppedMode | DroppedOwner | DroppedTime}
		if got := l.Stored(Signature{Type: c.want}); got != (Signature{Type: c.want, Metadata: c.stored}) {
			t.Errorf("%s where %s is wanted: %+v", c.found, c.want, got)
		}
	}
}
