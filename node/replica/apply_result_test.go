package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A user is changing a path while its result is inspected. Whatever comes of that replaces the
// applied version: it is no sibling, and the apply is not repeated.
func TestPathChangesWhileItsResultIsInspected_I5(t *testing.T) {
	arrived := othersVersion(1, file("", 0o644))
	for name, tt := range map[string]struct {
		user func(*bench)
		want signature.Signature
		made uint64
	}{
		"removed":        {func(b *bench) { delete(b.disk, "job") }, signature.Signature{Type: signature.Absent}, 1},
		"written to":     {func(b *bench) { b.put("job", file("done", 0o644), 7, 1) }, file("done", 0o644), 1},
		"only its ctime": {func(b *bench) { b.put("job", arrived.Sig, 7, 1) }, arrived.Sig, 0},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.receive(1, map[signature.Path]signature.Version{"job": arrived})
			b.put("job", arrived.Sig, 7, 1)
			result := ApplyResult{Task: b.apply[0], Outcome: Done, Found: signature.Inspection{Path: "job", Stat: b.disk["job"].Stat}}
			b.apply, b.now = nil, b.now.Add(time.Millisecond)
			tt.user(b)
			b.step(Applied{Results: []ApplyResult{result}})
			b.wait(5 * time.Second)
			b.made(tt.made, "in the end")
			if vs := b.get("job").Versions; len(vs) != 1 || vs[0].Sig != tt.want || len(b.apply) > 0 {
				t.Errorf("versions %+v, applies %+v", vs, b.apply)
			}
		})
	}
}
