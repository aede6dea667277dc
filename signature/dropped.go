package signature

// Dropped says which metadata a file system accepts without an error, and then does not store as it was set.
// Windows shares, FAT and some of FUSE may do that. The zero value is none.
type Dropped uint8

// What a file system may drop.
const (
	DroppedMode  Dropped = 1 << iota
	DroppedOwner         // user or group
	DroppedTime          // by more than rounding to a second
)

// Stored returns want as this disk would show it: with what was found in place of the metadata that it drops.
// That metadata is no sign of a user's change.
func (l Inspection) Stored(want Signature) Signature {
	if !want.Exists() || l.Sig.Type != want.Type && l.Sig.Type != Unknown {
		return want
	}
	if l.Dropped&DroppedMode != 0 && want.Type != Symlink {
		want.Mode = l.Sig.Mode
	}
	if l.Dropped&DroppedOwner != 0 {
		want.UID, want.GID = l.Sig.UID, l.Sig.GID
	}
	if l.Dropped&DroppedTime != 0 {
		want.MTime = l.Sig.MTime
	}
	return want
}
