package replica

import (
	"testing"

	"github.com/clsync/clsync/signature"
)

// Two disks that drop times would otherwise send each file to and fro for ever.
func TestDroppedMetadataIsNoChange_I3(t *testing.T) {
	for what, alter := range map[signature.Dropped]func(*signature.Signature){
		signature.DroppedMode:  func(s *signature.Signature) { s.Mode = 0o777 },
		signature.DroppedOwner: func(s *signature.Signature) { s.UID, s.GID = 7, 8 },
		signature.DroppedTime:  func(s *signature.Signature) { s.MTime += 5e9 },
	} {
		for _, dropped := range []signature.Dropped{what, ^what} {
			c, fx := joining(1)
			var found signature.Inspection
			runOut(c, fx, func(ev Event) {
				switch ev := ev.(type) {
				case Applied:
					l := &ev.Results[0].Found
					alter(&l.Sig)
					l.Dropped = dropped
					found = *l
				case Inspected:
					ev.Results[0].Found = found
				}
			})
			if made := c.Counters().VersionsMade; (made == 0) != (dropped == what) || c.get("f001").OnDisk != found.Sig {
				t.Errorf("%b differs on a disk that drops %b: %d versions, %+v", what, dropped, made, c.get("f001"))
			}
		}
	}
}
