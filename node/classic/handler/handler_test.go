package handler

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestExpand(t *testing.T) {
	value := func(name string) (string, bool) {
		v, ok := map[string]string{"label": "L", "PID": "7", "empty": "", "loop": "%label%"}[name]
		return v, ok
	}
	for in, want := range map[string]string{
		"": "", "%": "%", "%%": "%", "a%%b": "a%b", "%label%": "L", "x%PID%y%label%": "x7yL", "100%": "100%", "%empty%": "",
		"%none%": "%none%", "50% of %label%": "50% of L", "%loop%": "%label%", "%%label%%": "%label%", "%Y-%m-%d": "%Y-%m-%d",
	} {
		got, unknown := Expand(in, value)
		if got != want || (len(unknown) > 0) != strings.Contains(in, "none") && in != "%Y-%m-%d" {
			t.Errorf("Expand(%q) = %q, unknown %q; want %q", in, got, unknown, want)
		}
	}
}

func TestSort(t *testing.T) {
	got := Sort([]Change{{Path: "b/c"}, {Path: "a", Mask: 1}, {Path: "b", Deep: true, Folder: true}, {Path: "a", Mask: 2, Deleted: true}, {Path: "b-"}, {Path: "b/c/d"}})
	want := []Change{{Path: "a", Mask: 3, Deleted: true}, {Path: "b", Deep: true, Folder: true}, {Path: "b-"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// spec makes one that writes its lists to a folder of the test.
func spec(t *testing.T, s Style) Spec {
	return Spec{Style: s, Program: "h", Label: "L", Watch: "/w", Destination: "/none/d", ListsDir: t.TempDir()}
}

func TestCompose(t *testing.T) {
	file := Change{Path: "d/f", Mask: Modify | CloseWrite}
	for _, tt := range []struct {
		name  string
		style Style
		args  []string
		batch Batch
		want  []string // per command, lists as LIST and EXCLUDE
	}{
		{"simple", Simple, nil, Batch{Changes: []Change{file, {Path: "-x", Mask: Create}}}, []string{"sync L 10 /w/d/f", "sync L 256 /w/-x"}},
		{"simple, own", Simple, []string{"-a", "%INCLUDE-LIST%", "x%EVENT-MASK%y%%"}, Batch{Changes: []Change{file}}, []string{"-a /w/d/f x10y%"}},
		{"direct", Direct, nil, Batch{Changes: []Change{{}, {Path: "-rf"}, {Path: "a/-b"}}}, []string{". ./-rf a/-b /none/d/"}},
		{"direct, a name is no macro", Direct, []string{"%INCLUDE-LIST%", "%label%"}, Batch{Changes: []Change{{Path: "x%PID%y"}}}, []string{"x%PID%y L"}},
		{"direct, no arguments", Direct, []string{}, Batch{Changes: []Change{file}}, []string{""}},
		{"shell", Shell, nil, Batch{Changes: []Change{file}}, []string{"synclist L LIST"}},
		{"shell, own", Shell, []string{"%TYPE%", "%INCLUDE-LIST%", "%INCLUDE-LIST-PATH%"}, Batch{Changes: []Change{{}, {Path: "-rf"}, file}}, []string{"synclist . ./-rf d/f LIST"}},
		{"rsyncshell", RsyncShell, nil, Batch{Changes: []Change{file}}, []string{"rsynclist L LIST EXCLUDE"}},
		{"rsyncdirect", RsyncDirect, nil, Batch{Initial: true, Changes: []Change{{Deep: true, Folder: true}}}, []string{"-aH --delete --exclude-from EXCLUDE --include-from LIST --exclude=* /w/ /none/d/"}},
		{"rsyncdirect, later", RsyncDirect, nil, Batch{Changes: []Change{file}}, []string{"-aH --delete --modify-window=-1 --exclude-from EXCLUDE --include-from LIST --exclude=* /w/ /none/d/"}},
		{"nothing", RsyncDirect, nil, Batch{}, nil},
	} {
		s := spec(t, tt.style)
		s.Args = tt.args
		cmds, err := Compose(s, tt.batch)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, c := range cmds {
			line := strings.Join(c.Args, " ")
			for _, l := range c.Lists {
				line = strings.ReplaceAll(line, l, map[bool]string{true: "EXCLUDE", false: "LIST"}[strings.Contains(l, "exclist")])
			}
			got = append(got, line)
			if err := c.Remove(); err != nil {
				t.Error(err)
			}
		}
		if !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
		if left, err := os.ReadDir(s.ListsDir); err != nil || len(left) > 0 {
			t.Errorf("%s: %d lists stay behind, %v", tt.name, len(left), err)
		}
	}
}

// TestSplits: more names than fit make several runs, and none is lost.
func TestSplits(t *testing.T) {
	b := Batch{}
	for range 5000 {
		b.Changes = append(b.Changes, Change{Path: strings.Repeat("x", 250)})
	}
	for _, style := range []Style{Direct, Shell} {
		s := spec(t, style)
		s.Args = []string{"%INCLUDE-LIST%"}
		cmds, err := Compose(s, b)
		if err != nil {
			t.Fatal(err)
		}
		n, told := 0, 0
		for _, c := range cmds {
			n += len(c.Args)
			told += len(c.Changes)
		}
		if len(cmds) < 2 || n != 5000 || told != 5000 {
			t.Errorf("%v: %d runs with %d names of %d", style, len(cmds), n, told)
		}
	}
}

// TestShortLists: many patterns are spread over more runs than the limit asks for, where nobody can tell.
func TestShortLists(t *testing.T) {
	var cs []Change
	for i := range 2 * cheapPatterns {
		cs = append(cs, Change{Path: strconv.Itoa(i), Folder: true})
	}
	for name, tt := range map[string]struct {
		style       Style
		args        []string
		limit, runs int
	}{
		"rsync itself":    {RsyncDirect, nil, 20000, 2},
		"no limit":        {RsyncDirect, nil, 0, 1},
		"a script":        {RsyncShell, nil, 20000, 1},
		"--delay-updates": {RsyncDirect, []string{"%RSYNC-ARGS%", "--delay-updates", "%watch-dir%/", "d"}, 20000, 1},
	} {
		s := spec(t, tt.style)
		s.Program, s.Args, s.Inclimit = "rsync", tt.args, tt.limit
		if cmds, err := Compose(s, Batch{Changes: Sort(cs)}); err != nil || len(cmds) != tt.runs {
			t.Errorf("%s: %d runs, %v", name, len(cmds), err)
		}
	}
}

func TestIncludes(t *testing.T) {
	never := func(string) bool { return false }
	for _, tt := range []struct {
		in   []Change
		want string
	}{
		{[]Change{{Path: "a/b/c"}}, "/a|/a/b|/a/b/c"},
		{[]Change{{Path: "a/x"}, {Path: "a/y"}}, "/a|/a/x|/a/y"},
		{[]Change{{Path: "d", Folder: true, Deep: true}}, "/d|/d/***"},
		{[]Change{{Path: "g", Deleted: true}}, "/g|/g/***"},
		{[]Change{{Folder: true, Deep: true}}, "/***"},
		{[]Change{{Path: "s*r"}, {Path: `b\s`}, {Path: "n\nl"}, {Path: `w?\`}}, `/s\*r|/b\s|/n?l|/w\?\\`},
		{[]Change{{Path: `b\s`, Deep: true, Folder: true}}, `/b\s|/b\\s/***`},
	} {
		got := includes(tt.in, 0, never)
		if len(got) != 1 || strings.Join(got[0], "|") != tt.want {
			t.Errorf("%+v: %q, want %s", tt.in, got, tt.want)
		}
	}
	if got := includes([]Change{{Path: "f"}}, 0, func(string) bool { return true }); strings.Join(got[0], "|") != "/f|/f/***" {
		t.Errorf("a folder in the way: %q", got)
	}
	if got := includes([]Change{{Path: "a"}, {Path: "b"}, {Path: "c"}}, 2, never); len(got) != 2 {
		t.Errorf("limit: %q", got)
	}
	got := includes([]Change{{Path: "a", Linked: true}, {Path: "b"}, {Path: "c"}, {Path: "d", Linked: true}}, 1, never)
	if want := [][]string{{"/a", "/d"}, {"/b"}, {"/c"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("two names of one file: %q, want %q", got, want)
	}
}

func TestLoosen(t *testing.T) {
	var cs []Change
	for i := range coalesceFrom {
		cs = append(cs, Change{Path: "many/" + string(rune('0'+i))})
	}
	cs = append(cs, Change{Path: "few/x"}, Change{Path: "many/gone", Deleted: true}, Change{Path: "many/sub", Folder: true, Deep: true})
	got := coalesce(Sort(cs), func(Change) bool { return false })
	want := []Change{{Path: "few/x"}, {Path: "many", Folder: true, children: true}, {Path: "many/gone", Deleted: true}, {Path: "many/sub", Folder: true, Deep: true}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	for i := range cs {
		cs[i].Deleted = true
	}
	if got := coalesce(Sort(cs), func(Change) bool { return false }); len(got) != 2 || !got[1].Deep || got[1].Path != "many" {
		t.Errorf("much gone: %+v", got)
	}
	cs = nil
	for i := range coalesceDeepFrom {
		cs = append(cs, Change{Path: "many/" + strconv.Itoa(i), Folder: true, Deep: true})
	}
	if got := coalesce(Sort(cs), func(Change) bool { return false }); len(got) != 1 || !got[0].Deep || got[0].Path != "many" {
		t.Errorf("many new folders: %d changes", len(got))
	}
}

func TestCoalesceLinked(t *testing.T) {
	cs := []Change{{Path: "a/b/plain"}, {Path: "new", Folder: true, Deep: true}}
	for i := range coalesceLinkedFrom - 1 {
		cs = append(cs, Change{Path: "a/b/" + strconv.Itoa(i) + "/f", Linked: true})
	}
	if got := coalesceLinked(Sort(cs)); len(got) != len(cs) {
		t.Errorf("%d of %d changes are left below the limit", len(got), len(cs))
	}
	want := []Change{{Path: "a", Folder: true, Deep: true, Linked: true}, {Path: "new", Folder: true, Deep: true}}
	if got := coalesceLinked(Sort(append(cs, Change{Path: "a/bc", Linked: true}))); !reflect.DeepEqual(got, want) {
		t.Errorf("%d changes, the first %+v; want %+v", len(got), got[0], want)
	}
}

func TestCoalesceWide(t *testing.T) {
	cs := []Change{{Path: "other/f"}, {Path: "a/plain"}}
	for i := range coalesceDeepFrom - 1 {
		cs = append(cs, Change{Path: "a/" + strconv.Itoa(i) + "/new/f"}, Change{Path: "a/" + strconv.Itoa(i) + "/g", Deleted: true})
	}
	if got := coalesceWide(Sort(cs)); len(got) != len(cs) {
		t.Errorf("%d of %d changes are left below the limit", len(got), len(cs))
	}
	want := []Change{{Path: "a", Folder: true, Deep: true}, {Path: "other/f"}}
	if got := coalesceWide(Sort(append(cs, Change{Path: "a/last/f"}))); !reflect.DeepEqual(got, want) {
		t.Errorf("%d changes, the first %+v; want %+v", len(got), got[0], want)
	}
}

// TestOwnPaths: no wildcard takes in the program's own paths, nor the private folder of a tree.
func TestOwnPaths(t *testing.T) {
	var deleted []Change
	for i := range coalesceFrom {
		deleted = append(deleted, Change{Path: strconv.Itoa(i), Deleted: true})
	}
	for want, cs := range map[string][]Change{
		"":                    {{Path: "d/f"}},
		"/d/copy\n":           {{Path: "d", Folder: true, Deep: true}},
		"/.clsync\n/d/copy\n": Sort(deleted),
	} {
		s := spec(t, RsyncDirect)
		s.Coalesce, s.Own = true, []string{"/d/copy"}
		cmds, err := Compose(s, Batch{Changes: cs})
		if err != nil || len(cmds) != 1 {
			t.Fatalf("%+v, %v", cmds, err)
		}
		if got, err := os.ReadFile(cmds[0].Lists[1]); err != nil || string(got) != want {
			t.Errorf("%q is left out, %v; want %q", got, err, want)
		}
		if err := cmds[0].Remove(); err != nil {
			t.Error(err)
		}
	}
	s := spec(t, RsyncShell)
	s.Coalesce, s.PreferInclude = true, true
	cmds, err := Compose(s, Batch{Changes: deleted})
	if err != nil || len(cmds) != 1 || len(cmds[0].Lists) != 1 {
		t.Fatalf("a handler that prefers includes gets %+v, %v", cmds, err)
	}
	if err := cmds[0].Remove(); err != nil {
		t.Error(err)
	}
}

// FuzzPattern: a pattern has no line ends, begins at the top, and leaves what is
// plain as it is.
func FuzzPattern(f *testing.F) {
	for _, s := range []string{"a", "a/b", "*", "\n", `\`, "[x]", "\r\n"} {
		f.Add(s, "/***")
	}
	f.Fuzz(func(t *testing.T, p, suffix string) {
		if suffix != "" {
			suffix = "/***"
		}
		got := Pattern(p, suffix)
		if strings.ContainsAny(got, "\n\r") || !strings.HasPrefix(got, "/") || !strings.HasSuffix(got, suffix) {
			t.Errorf("Pattern(%q, %q) = %q", p, suffix, got)
		}
		if !strings.ContainsAny(p, "*?[\n\r\\") && got != "/"+p+suffix {
			t.Errorf("Pattern(%q, %q) = %q", p, suffix, got)
		}
	})
}

func TestRun(t *testing.T) {
	r := Runner{Dir: t.TempDir(), UID: -1, GID: -1, Timeout: 300 * time.Millisecond}
	for _, tt := range []struct {
		script string
		code   int
		err    error
	}{{"exit 0", 0, nil}, {"exit 9", 9, nil}, {"kill -TERM $$", 143, ErrSignal}, {"sleep 30", CodeTimeout, ErrTimeout}, {"trap '' TERM; sleep 30 & wait; sleep 30", CodeTimeout, ErrTimeout}} {
		code, err := r.Run(context.Background(), Command{Program: "sh", Args: []string{"-c", tt.script}})
		if code != tt.code || tt.err != nil && !errors.Is(err, tt.err) || (err == nil) != (code == 0) {
			t.Errorf("%s: %d, %v", tt.script, code, err)
		}
	}
	if code, err := r.Run(context.Background(), Command{Program: "no-such-program"}); code != 2 || err == nil {
		t.Errorf("none: %d, %v", code, err)
	}
	script := filepath.Join(r.Dir, "no interpreter")
	if err := os.WriteFile(script, []byte("[ \"$1\" = 'a b' ] && exit 9"), 0o755); err != nil {
		t.Fatal(err)
	}
	if code, err := r.Run(context.Background(), Command{Program: script, Args: []string{"a b"}}); code != 9 {
		t.Errorf("a script without #!: %d, %v", code, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if code, err := r.Run(ctx, Command{Program: "true"}); code == 0 || err == nil {
		t.Errorf("cancelled: %d, %v", code, err)
	}
}

// TestRunKillsAll: what a handler has started ends with it.
func TestRunKillsAll(t *testing.T) {
	dir := t.TempDir()
	r := Runner{Dir: dir, UID: -1, GID: -1, Timeout: 300 * time.Millisecond}
	if code, _ := r.Run(context.Background(), Command{Program: "sh", Args: []string{"-c", "(sleep 1; touch late) & sleep 30"}}); code != CodeTimeout {
		t.Errorf("code %d", code)
	}
	<-time.After(1200 * time.Millisecond) // the child would have been done by then
	if _, err := os.Stat(filepath.Join(dir, "late")); err == nil {
		t.Error("a child outlived its handler")
	}
}

func TestHelper(t *testing.T) {
	dir := t.TempDir()
	r := Runner{Dir: dir, UID: -1, GID: -1, Timeout: 5 * time.Second}
	batch := Batch{Changes: []Change{{Path: "\xff"}, {Path: "f", Mask: Create}}}
	for _, tt := range []struct {
		script string
		code   int
		err    error
	}{
		{`while read -r l; do id=$(echo "$l" | sed 's/.*"id":\([0-9]*\).*/\1/'); echo "{\"id\":$id,\"code\":0}"; done`, 0, nil},
		{`read -r l; echo '{"id":1,"code":3,"error":"no"}'; cat`, 3, nil},
		{`read -r l; echo '{"id":9}'; cat`, 1, ErrAnswer},
		{`read -r l; echo nonsense; cat`, 1, ErrAnswer},
		{`exit 4`, 4, nil},
		{`read -r l; kill -9 $$`, 137, ErrSignal},
	} {
		h := new(Helper)
		s := Spec{Program: "sh", Args: []string{"-c", tt.script}, Watch: dir}
		code, err := h.Sync(context.Background(), r, s, batch)
		if code != tt.code || tt.err != nil && !errors.Is(err, tt.err) || (err == nil) != (code == 0) {
			t.Errorf("%s: %d, %v", tt.script, code, err)
		}
		if tt.code == 0 {
			if code, err := h.Sync(context.Background(), r, s, batch); code != 0 {
				t.Errorf("second batch: %d, %v", code, err)
			}
		}
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestPlainHelper: a helper, too, is the shell's without a "#!" line.
func TestPlainHelper(t *testing.T) {
	dir := t.TempDir()
	script := filepath.Join(dir, "helper")
	if err := os.WriteFile(script, []byte(`read -r l; echo '{"id":1,"code":0}'; cat`), 0o755); err != nil {
		t.Fatal(err)
	}
	h := new(Helper)
	defer h.Close()
	r := Runner{Dir: dir, UID: -1, GID: -1, Timeout: 5 * time.Second}
	if code, err := h.Sync(context.Background(), r, Spec{Program: script, Watch: dir}, Batch{Changes: []Change{{Path: "f"}}}); code != 0 {
		t.Errorf("code %d, %v", code, err)
	}
}

// TestNanoseconds: a full pass finds a second edit of the same size within a second.
func TestNanoseconds(t *testing.T) {
	for _, fine := range []bool{false, true} {
		s := spec(t, RsyncDirect)
		s.Nanoseconds = fine
		cmds, err := Compose(s, Batch{Initial: true, Changes: []Change{{Deep: true, Folder: true}}})
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.Contains(cmds[0].Args, "--modify-window=-1"); got != fine {
			t.Errorf("nanoseconds %v: %q", fine, cmds[0].Args)
		}
	}
}
