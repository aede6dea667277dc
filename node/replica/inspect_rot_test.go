package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// An apply removes one name of a file, and then the other has another content of the same size and mtime.
// That is rot only if a write would have changed the mtime.
func TestOtherContentAfterOurUnlink_I2(t *testing.T) {
	for name, c := range map[string]struct {
		mtime    time.Time
		versions uint64
	}{
		"a write within the second of the mtime": {epoch.Truncate(time.Second), 1},
		"rot in a file that is an hour old":      {epoch.Truncate(time.Second).Add(-time.Hour), 0},
		"rot on a disk with exact times":         {epoch, 0},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			show := func(p signature.Path, content string, links uint32) signature.Signature {
				s := file(content, 0o644)
				s.MTime = c.mtime.UnixNano()
				b.disk[p] = signature.Inspection{Sig: s, Stat: signature.Stat{Ino: 7, MTime: s.MTime, CTime: b.now.UnixNano(), Links: links}}
				return s
			}
			one := othersVersion(1, show("a", "one", 2))
			two := grouped(2, show("b", "one", 2), one.Dot)
			b.wait(2 * signature.Tick)
			b.receive(2, map[signature.Path]signature.Version{"a": one, "b": two})
			b.step(Hinted{Paths: []signature.Path{"a", "b"}})
			b.wait(300 * time.Millisecond)
			b.made(0, "to begin with")

			b.receive(3, map[signature.Path]signature.Version{"b": othersVersion(3, signature.Signature{Type: signature.Absent})})
			b.wait(300 * time.Millisecond)
			delete(b.disk, "b")
			show("a", "two", 1)
			b.did(Done)
			b.step(Hinted{Paths: []signature.Path{"a"}})
			b.wait(time.Second)
			b.made(c.versions, "of the other name")
		})
	}
}
