package replica

import (
	"errors"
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

// An apply may fail after it has changed the disk: a sync fails, or the result cannot be read. If the author has gone on by the
// next inspection, that must still know our own work. A deletion of ours would win against the author's new file.
func TestFailedApplyIsNoLocalChange_I3(t *testing.T) {
	first, removal := othersVersion(1, file("", 0o644)), othersVersion(2, signature.Signature{Type: signature.Absent})
	for name, result := range map[string]ApplyResult{
		"not synced": {Outcome: Blocked, Touched: true, Found: signature.Inspection{Sig: removal.Sig}},
		"not read":   {Outcome: Done, Found: signature.Inspection{Err: errors.New("too many open files")}},
	} {
		b := newBench(t)
		b.receive(1, map[signature.Path]signature.Version{"p": first})
		b.put("p", first.Sig, 7, 1)
		b.did(Done)
		b.receive(2, map[signature.Path]signature.Version{"p": removal})
		result.Task, b.apply = b.apply[0], nil
		delete(b.disk, "p")
		b.receive(3, map[signature.Path]signature.Version{"p": othersVersion(3, file("", 0o600))})
		b.step(Applied{Results: []ApplyResult{result}})
		b.wait(5 * time.Second)
		b.made(0, name)
		if len(b.apply) != 1 || b.apply[0].Target.Mode != 0o600 {
			t.Errorf("%s: the next apply is %+v", name, b.apply)
		}
	}
}
