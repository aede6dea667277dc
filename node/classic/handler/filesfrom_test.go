package handler

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestListed: which changes go by --files-from, which by patterns, and which runs have a fallback.
func TestListed(t *testing.T) {
	a, gone, deep := Change{Path: "#a"}, Change{Path: "d/g", Deleted: true}, Change{Path: "n", Folder: true, Deep: true}
	linked := Change{Path: "l", Linked: true}
	const list, patterns = "-aH --force --delete-missing-args --modify-window=-1 --confine-root=W --from0 --files-from=L0 W/ /none/d/",
		"-aH --delete --modify-window=-1 --exclude-from L1 --include-from L0 --exclude=* W/ /none/d/"
	recursive := strings.Replace(list, "-args", "-args --recursive --delete", 1)
	for _, tt := range []struct {
		name  string
		in    []Change
		texts []string // what the runs are told, NUL as |
		want  []string
	}{
		{"paths", []Change{a, gone}, []string{"./#a|./d/g|"}, []string{list}},
		{"the folder itself goes with any path", []Change{{Folder: true}, a}, []string{"./#a|"}, []string{list}},
		{"what was beneath a link, and beneath nothing", []Change{{Path: "link/x/y"}, {Path: "none/x", Deleted: true}, {Path: "none/y"}}, []string{"./link|./none|"}, []string{list}},
		{"the folder itself, alone", []Change{{Folder: true}}, []string{"\n"}, []string{patterns}},
		{"a new folder", []Change{a, deep}, []string{"./#a|", "./n|"}, []string{list, recursive}},
		{"a new folder at the top", []Change{{Folder: true}, deep}, []string{"./n|"}, []string{recursive}},
		{"names that may belong together", []Change{a, linked, deep}, []string{"./#a|", "./l|./n|"}, []string{list, recursive}},
		{"names that have no new folder beside them", []Change{a, linked}, []string{"./l|./#a|"}, []string{list}},
		{"everything", []Change{{Folder: true, Deep: true}}, []string{"/***\n"}, []string{patterns}},
	} {
		s := spec(t, RsyncDirect)
		s.FilesFrom, s.Watch = true, t.TempDir()
		make1(t, filepath.Join(s.Watch, "d"))
		if err := os.Symlink("d", filepath.Join(s.Watch, "link")); err != nil {
			t.Fatal(err)
		}
		cmds, err := Compose(s, Batch{Changes: tt.in})
		if err != nil {
			t.Fatal(err)
		}
		var got, texts []string
		for _, c := range cmds {
			line := strings.ReplaceAll(strings.Join(c.Args, " "), s.Watch, "W")
			for i, l := range c.Lists {
				line = strings.ReplaceAll(line, l, fmt.Sprintf("L%d", i))
			}
			got = append(got, line)
			b, err := os.ReadFile(c.Lists[0])
			if err != nil {
				t.Fatal(err)
			}
			texts = append(texts, strings.ReplaceAll(string(b), "\x00", "|"))
			if (c.Fallback != nil) != strings.Contains(line, "files-from") {
				t.Errorf("%s: %v could not be told again", tt.name, c.Fallback)
			}
			if err := c.Remove(); err != nil {
				t.Error(err)
			}
		}
		if !reflect.DeepEqual(got, tt.want) || !reflect.DeepEqual(texts, tt.texts) {
			t.Errorf("%s: %q %q, want %q %q", tt.name, got, texts, tt.want, tt.texts)
		}
	}
	s := spec(t, RsyncDirect)
	s.FilesFrom, s.Inclimit, s.Aside = true, 1, "/aside"
	cmds, err := Compose(s, Batch{Changes: []Change{a, gone}})
	if err != nil || len(cmds) != 2 || !strings.Contains(strings.Join(cmds[1].Args, " "), "--backup-dir=/aside --from0") {
		t.Errorf("limit of one: %+v, %v", cmds, err)
	}
	for _, c := range cmds {
		if err := c.Remove(); err != nil {
			t.Error(err)
		}
	}
	s.Args = []string{"%RSYNC-ARGS%", "x", "y"}
	cmds, err = Compose(s, Batch{Changes: []Change{a}})
	if err != nil || len(cmds) != 1 || !strings.Contains(strings.Join(cmds[0].Args, " "), "--include-from") {
		t.Errorf("arguments of the user's own are told patterns: %+v, %v", cmds, err)
	}
	for _, c := range cmds {
		if err := c.Remove(); err != nil {
			t.Error(err)
		}
	}
}

// TestDeepFolders: one run has them all, and it has patterns where something must be left out.
func TestDeepFolders(t *testing.T) {
	for name, tt := range map[string]struct {
		rules, oneFileSystem bool
		exclude              []string
		inclimit             int
		want                 string
	}{
		"beyond the limit": {inclimit: 1, want: "--recursive"},
		"rules":            {rules: true, want: "--include-from"},
		"one file system":  {oneFileSystem: true, want: "--include-from"},
		"an exclusion":     {exclude: []string{"/n/mount"}, want: "--include-from"},
	} {
		s := spec(t, RsyncDirect)
		s.FilesFrom, s.HasRules, s.OneFileSystem, s.Inclimit = true, tt.rules, tt.oneFileSystem, tt.inclimit
		cmds, err := Compose(s, Batch{Exclude: tt.exclude, Changes: []Change{
			{Path: "l", Linked: true}, {Path: "m", Folder: true, Deep: true}, {Path: "n", Folder: true, Deep: true},
		}})
		if err != nil || len(cmds) != 1 || !slices.Contains(cmds[0].Args, tt.want) {
			t.Fatalf("%s: %+v, %v; want one run with %s", name, cmds, err, tt.want)
		}
		if err := cmds[0].Remove(); err != nil {
			t.Error(err)
		}
	}
}

// TestOwnArguments: the arguments of the run at hand decide whether it has --files-from.
func TestOwnArguments(t *testing.T) {
	plain := []string{"%RSYNC-ARGS%", "-z", "%watch-dir%/", "h:d"}
	other := []string{"--exclude=.git", "%RSYNC-ARGS%", "%watch-dir%/", "h:d"}
	edit := Batch{Changes: []Change{{Path: "a"}}}
	full := Batch{Initial: true, Changes: []Change{{Folder: true, Deep: true}}, Admitted: edit.Changes}
	for i, tt := range []struct {
		args, initial []string
		edit, full    bool
	}{
		{plain, nil, true, true},
		{other, nil, false, false},
		{nil, other, true, false},
		{other, plain, false, true},
	} {
		s := spec(t, RsyncDirect)
		s.FilesFrom, s.Args, s.InitialArgs = true, tt.args, tt.initial
		listed := func(b Batch) bool {
			cmds, err := Compose(s, b)
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range cmds {
				if err := c.Remove(); err != nil {
					t.Error(err)
				}
			}
			return slices.Contains(cmds[0].Args, "--from0")
		}
		if e, f := listed(edit), listed(full); e != tt.edit || f != tt.full {
			t.Errorf("%d: --files-from for an edit: %v, for a full pass: %v", i, e, f)
		}
	}
}

// TestExactTimes: the other end is not told what would overrule the user's window.
func TestExactTimes(t *testing.T) {
	for own, want := range map[string]string{"-z": "--remote-option=--modify-window=-1", "--modify-window=2": "--modify-window=-1", "-z@2": "--modify-window=-1"} {
		s := Spec{Style: RsyncDirect, Program: "rsync", Remote: true, Args: []string{"%RSYNC-ARGS%", own, "%watch-dir%/", "h:d"}}
		if got := (template{spec: s}).rsyncArgs(); !slices.Contains(got, want) {
			t.Errorf("with %s: %q", own, got)
		}
	}
}

// TestListedLikePatterns: --files-from and patterns give the same destination from any state, also with
// options that would recurse and delete.
func TestListedLikePatterns(t *testing.T) {
	if out, err := exec.Command("rsync", "--version").Output(); err != nil || !strings.Contains(string(out), "version 3.") {
		t.Skip("needs rsync 3.5.0 or later")
	}
	names := []string{"f", "#h", ";s", "-rf", "n\nl", "c\rr", `b\s`, "st*r", "[b]", " ", "é\xff"}
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 5))
		dir := t.TempDir()
		path := func(side, p string) string { return filepath.Join(dir, side, p) }
		for _, side := range []string{"w", "d1"} {
			make1(t, path(side, ""))
		}
		// One change per path; what lies beneath another's path is left alone.
		var cs []Change
		for i := range 40 {
			p := fmt.Sprintf("t%d/%s", i, names[random.IntN(len(names))])
			if i%4 == 0 {
				p = fmt.Sprintf("%s%d", names[random.IntN(len(names))], i)
			}
			text := fmt.Sprint(seed, i)
			old := int(seed+uint64(i)) % 5 // the destination's state
			if put(t, path("d1", p), old, "old "+text); old == 3 && i%2 == 1 {
				put(t, path("d1", p+"/old"), 3, text) // a deep change deletes it
			}
			put(t, path("d1", p+" beside"), 1, text) // no change deletes it
			c := Change{Path: p, Mask: Modify}
			switch kind := random.IntN(5); kind {
			case 0:
				c.Deleted = true
				make1(t, filepath.Dir(path("w", p)))
			default:
				put(t, path("w", p), kind, text)
				c.Folder = kind == 3
				c.Deep = kind == 3 && i%8 != 0
			}
			cs = append(cs, c)
		}
		// A copy has the same times, which are compared in the end.
		if out, err := exec.Command("cp", "-a", path("d1", ""), path("d2", "")).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		for side, listed := range map[string]bool{"d1": false, "d2": true} {
			s := Spec{Style: RsyncDirect, Program: "rsync", Watch: path("w", ""), Destination: path(side, ""), ListsDir: dir, FilesFrom: listed}
			if seed%2 == 1 {
				s.Args = []string{"%RSYNC-ARGS%", "-rlptz", "--delete", "--bwlimit", "5000", "%watch-dir%/", "%destination-dir%/"}
			}
			cmds, err := Compose(s, Batch{Changes: Sort(append([]Change(nil), cs...))})
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range cmds {
				r := Runner{Dir: dir, UID: -1, GID: -1, Timeout: time.Minute}
				if code, err := r.Run(context.Background(), c); err != nil {
					t.Fatalf("seed %d: code %d: %v", seed, code, err)
				}
			}
		}
		out, err := exec.Command("rsync", "-aHni", "--delete", "--checksum", path("d1", "")+"/", path("d2", "")+"/").CombinedOutput()
		if err != nil || len(out) > 0 {
			t.Errorf("seed %d: %v\n%s", seed, err, out)
		}
		for _, c := range cs {
			_, err := os.Lstat(path("d2", c.Path))
			if c.Deleted != (err != nil) {
				t.Errorf("seed %d: %+v: %v", seed, c, err)
			}
		}
	}
}

func make1(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
}

// put makes a thing of a kind: 1 a file, 2 a link, 3 a folder with something in it,
// 4 another file; 0 is nothing.
func put(t *testing.T, p string, kind int, text string) {
	t.Helper()
	make1(t, filepath.Dir(p))
	var err error
	switch kind {
	case 1, 4:
		err = os.WriteFile(p, []byte(text), 0o644)
	case 2:
		err = os.Symlink(text, p)
	case 3:
		make1(t, p)
		err = os.WriteFile(filepath.Join(p, "in"), []byte(text), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestAdmitted: a full sync by rules deletes in one run and copies, path by path, in
// others.
func TestAdmitted(t *testing.T) {
	s := spec(t, RsyncDirect)
	s.FilesFrom, s.Inclimit = true, 2
	whole := Batch{Initial: true, Changes: []Change{{Folder: true, Deep: true}}, Exclude: []string{"/secret", "/a.o"}, SourceOnly: map[string]bool{"/a.o": true}}
	b := whole
	b.Admitted = []Change{{Folder: true}, {Path: "a"}, {Path: "b", Linked: true}, {Path: "c", Linked: true}, {Path: "d", Linked: true}}
	tell := func(s Spec, b Batch) (got []string) {
		cmds, err := Compose(s, b)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range cmds {
			line := strings.Join(c.Args, " ")
			for _, l := range c.Lists {
				text, err := os.ReadFile(l)
				if err != nil {
					t.Fatal(err)
				}
				line = strings.ReplaceAll(line, l, strings.NewReplacer("\x00", "|", "\n", "|").Replace(string(text)))
			}
			got = append(got, line)
			if (c.Fallback != nil) != strings.Contains(line, "files-from") || c.Fallback != nil && !reflect.DeepEqual(*c.Fallback, whole) {
				t.Errorf("%s: %+v instead", line, c.Fallback)
			}
			if err := c.Remove(); err != nil {
				t.Error(err)
			}
		}
		return got
	}
	const from = "--confine-root=/w --from0 --files-from="
	want := []string{
		"-aH --force --delete-missing-args " + from + "./b|./c|./d| /w/ /none/d/",
		"-aH --force --delete-missing-args " + from + "./a| /w/ /none/d/",
		"-aH --delete --exclude-from /secret| --include-from /***| --exclude=* --existing --min-size=1 --max-size=0 --no-hard-links /w/ /none/d/",
	}
	if got := tell(s, b); !reflect.DeepEqual(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	s.FilesFrom = false
	if got, want := tell(s, b), []string{"-aH --delete --exclude-from /secret|/a.o| --include-from /***| --exclude=* /w/ /none/d/"}; !reflect.DeepEqual(got, want) {
		t.Errorf("without lists of paths: %q, want %q", got, want)
	}
}
