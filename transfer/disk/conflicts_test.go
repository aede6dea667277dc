package disk

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

func TestKeepDisplaced(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		note := Note{Version: "abc/0001:7", Stamp: 42, Why: "lost to abc", Node: "n1", When: testTime}
		r := b.one(Done, Apply{Path: "f", Target: file("one"), Content: b.stage("x", "one")})
		first := r.Found.Sig
		r = b.one(Done, Apply{Path: "f", Target: file("two"), Expect: r.Found.Sig, Stat: r.Found.Stat, Content: b.stage("x", "two"), Keep: "c1", Note: note})
		second := r.Found.Sig
		kept1 := r.Kept
		r = b.one(Done, Apply{Path: "f", Target: gone, Expect: r.Found.Sig, Stat: r.Found.Stat, Keep: "c1", Note: note})
		for _, c := range b.kept() { // somebody changes all that is in the tree
			must(t, os.Lchown(c.File, 33, 33))
			must(t, os.Chmod(c.File, 0o666))
		}
		cs := b.kept()
		if len(cs) != 2 {
			t.Fatalf("kept %+v", cs)
		}
		for _, c := range cs {
			want := second
			if c.ID == kept1 {
				want = first
			}
			if c.Case != "c1" || c.Path != "f" || c.Sig != want || c.Note != note {
				t.Errorf("kept %+v, want %+v", c, want)
			}
			pin, err := os.OpenFile(c.File, unix.O_PATH|unix.O_NOFOLLOW, 0)
			must(t, err)
			got, _, err := b.root.Read(context.Background(), pin)
			pin.Close()
			if err != nil || got != want {
				t.Errorf("the object is %+v, %v; want %+v", got, err, want)
			}
		}
		f, err := b.tree.OpenConflict(kept1)
		must(t, err)
		text, err := io.ReadAll(f)
		f.Close()
		if err != nil || string(text) != "one" {
			t.Errorf("opened %q, %v", text, err)
		}
		must(t, b.tree.RemoveConflict(kept1))
		for _, id := range []string{kept1, "c1/none", "no/no", "..", "c1/..", "c1", "", "c1/a/b"} {
			if _, err := b.tree.Conflict(id); err == nil {
				t.Errorf("there is a conflict %q", id)
			}
		}
		// A file with another live name is kept as a copy.
		b.write("a", "linked")
		must(t, os.Link(b.at("a"), b.at("b")))
		l := b.inspectPath("a")
		r = b.one(Done, Apply{Path: "a", Target: gone, Expect: l.Sig, Stat: l.Stat, Keep: "c2", Note: note})
		b.write("b", "edited")
		if got := b.read(".clsync/conflicts/" + r.Kept + "/content"); got != "linked" {
			t.Errorf("kept %s", got)
		}
		b.clean()
	})
}

func TestKeepReplacedAndCopy(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		ctx := context.Background()
		must(t, os.MkdirAll(b.at("d/sub"), 0o755))
		b.write("d/sub/f", "deep")
		c, err := b.tree.KeepReplaced(ctx, b.root.Handle(), "d", "d", Note{Why: "lost"})
		must(t, err)
		if got, err := os.ReadFile(filepath.Join(c.File, "sub/f")); err != nil || string(got) != "deep" || b.inspectPath("d").Sig.Exists() {
			t.Errorf("kept %q, %v", got, err)
		}
		if c.Note.Node != "test" || c.Note.When == 0 {
			t.Errorf("note %+v", c.Note)
		}
		b.write("live", "one")
		for _, from := range []Content{b.stage("x", "one"), {CopyFrom: "live"}} {
			c, err := b.tree.KeepCopy(ctx, "p/q", file("one"), from, "case", Note{})
			must(t, err)
			if c.Sig != file("one") || b.read("live") != "one" {
				t.Errorf("kept %+v", c)
			}
		}
		if _, err := b.tree.KeepCopy(ctx, "p", file("two"), Content{CopyFrom: "live"}, "case", Note{}); !errors.Is(err, ErrSource) {
			t.Errorf("kept another content: %v", err)
		}
		if _, err := b.tree.KeepReplaced(ctx, b.root.Handle(), "none", "none", Note{}); err == nil {
			t.Error("kept nothing")
		}
		for _, kase := range []string{"", "..", "a/b", "\n"} {
			if _, err := b.tree.KeepCopy(ctx, "p", file(""), Content{}, kase, Note{}); !errors.Is(err, ErrName) {
				t.Errorf("case %q: %v", kase, err)
			}
		}
		if n := len(b.kept()); n != 3 {
			t.Errorf("%d kept, want 3", n)
		}
	})
}

// A kept fifo shares its inode with the names that stay in the tree. Reading the store must not undo a change of those.
func TestListingLeavesLinksAlone(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		must(t, unix.Mkfifo(b.at("lost"), 0o644))
		must(t, os.Link(b.at("lost"), b.at("live")))
		_, err := b.tree.KeepReplaced(t.Context(), b.root.Handle(), "lost", "lost", Note{})
		must(t, err)
		must(t, os.Chmod(b.at("live"), 0o600))
		if kept, mode := b.kept(), b.inspectPath("live").Sig.Mode; len(kept) != 1 || mode != 0o600 {
			t.Errorf("kept %v, and the live name has mode %o", kept, mode)
		}
	})
}

// crash runs an apply that ends at a failpoint as if the power had gone: nothing
// of what the process would do after it is done.
func (b *bench) crash(step string, as ...Apply) {
	b.t.Helper()
	type dead struct{}
	failpoint = func(s string, p signature.Path) {
		if s == step {
			panic(dead{})
		}
	}
	defer func() {
		failpoint = func(string, signature.Path) {}
		if _, ok := recover().(dead); !ok {
			b.t.Fatalf("did not come to %q", step)
		}
	}()
	b.apply(as...)
}

func TestCrash(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		rest(t, 0)
		b.write("m", "moved")
		m := b.inspectPath("m")
		for _, tt := range []struct {
			name, step string
			live       string
			kept, why  string
			content    Content
			edit       bool
			keep       string
		}{
			{name: "before the exchange", step: "exchange", live: "held"},
			{name: "after it", step: "exchanged", live: "new"},
			{name: "after it, to be kept", step: "exchanged", live: "new", kept: "held", keep: "c"},
			{name: "after it, an unseen edit", step: "exchanged", live: "new", kept: "mine", why: "written to", edit: true},
			{name: "with a moved content", step: "exchange", live: "held", kept: "moved", why: "interrupted its rename", content: Content{MoveFrom: "m", Sig: m.Sig, Stat: m.Stat}},
		} {
			b.write("f", "held")
			l := b.inspectPath("f")
			a := Apply{Path: "f", Target: file("new"), Expect: l.Sig, Stat: l.Stat, Content: tt.content, Keep: tt.keep}
			if tt.content.none() {
				a.Content = b.stage("x", "new")
			} else {
				a.Target = file("moved")
			}
			old := failpoint
			if tt.edit { // saved between the inspection and the exchange
				must(t, os.Link(b.at("f"), b.at("keepalive")))
				b.write("g", "mine")
				must(t, os.Rename(b.at("g"), b.at("f")))
				l2 := b.inspectPath("f")
				// The manifest says what was expected; the displaced file is not that.
				a.Stat = l2.Stat
				a.Stat.Inspected = a.Stat.CTime + int64(time.Hour)
			}
			b.crash(tt.step, a)
			failpoint = old
			if got := b.read("f"); got != tt.live {
				t.Errorf("%s: live %s, want %s", tt.name, got, tt.live)
			}
			s, err := b.tree.SweepGrace(context.Background())
			must(t, err)
			switch {
			case s.Resting != 0 || len(s.Kept) > 1 || (len(s.Kept) == 1) != (tt.kept != ""):
				t.Errorf("%s: swept %+v", tt.name, s)
			case tt.kept != "":
				if got := b.read(".clsync/conflicts/" + s.Kept[0].ID + "/content"); got != tt.kept || s.Kept[0].Path != "f" || !strings.Contains(s.Kept[0].Note.Why, tt.why) {
					t.Errorf("%s: kept %s as %+v, want %s", tt.name, got, s.Kept[0], tt.kept)
				}
			}
			b.clean()
		}
		// Nothing explains what rests here: it is kept.
		run, err := makeFolder(b.tree.dirs[grace], "lost")
		must(t, err)
		defer run.Close()
		b.write(".clsync/grace/lost/manifest", "\x93half")
		b.write(".clsync/grace/lost/0", "whose?")
		b.write(".clsync/grace/lost/1.part", "half a co")
		s, err := b.tree.SweepGrace(context.Background())
		must(t, err)
		if len(s.Kept) != 1 || s.Kept[0].Path != "" || !strings.Contains(s.Kept[0].Note.Why, "after a crash") || b.read(".clsync/conflicts/"+s.Kept[0].ID+"/content") != "whose?" {
			t.Errorf("swept %+v", s)
		}
		b.clean()
	})
}

// TestDescriptionLost: the object is worth more than its description.
func TestDescriptionLost(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		c, err := b.tree.KeepCopy(context.Background(), "p", file(""), Content{}, "case", Note{})
		must(t, err)
		for _, broken := range []string{"", "{", `{"Signature":"AAAA"}`, `{"Signature":"!"}`} {
			must(t, os.WriteFile(filepath.Join(filepath.Dir(c.File), "meta.json"), []byte(broken), 0o600))
			if cs := b.kept(); len(cs) != 1 || cs[0].ID != c.ID || cs[0].Path != "" {
				t.Errorf("with %q: %+v", broken, cs)
			}
		}
	})
}

func TestConflictsByPrefix(t *testing.T) {
	eachFS(t, func(t *testing.T, b *bench) {
		var last Conflict
		for _, kase := range []string{"ab", "b", "a", "a"} {
			var err error
			last, err = b.tree.KeepCopy(t.Context(), "p", file(""), Content{}, kase, Note{})
			must(t, err)
		}
		for prefix, want := range map[string]int{"": 4, "a": 3, "a/": 2, "ab/": 1, last.ID: 1, last.ID + "0": 0, "c": 0, "../": 0} {
			if got, err := b.tree.Conflicts(prefix); err != nil || len(got) != want {
				t.Errorf("%q: %d entries, %v; want %d", prefix, len(got), err, want)
			}
		}
	})
}
