package rules

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pgregory.net/rapid"
)

func parse(t *testing.T, lines ...string) *Rules {
	t.Helper()
	r, err := Parse([]byte(strings.Join(lines, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestLetters(t *testing.T) {
	all := Verdict{Sync: true, Walk: true, Monitor: true}
	tests := []struct {
		rules string // separated by blanks
		path  string
		kind  Kind
		want  Verdict
	}{
		{"", "a", File, all},
		{"-f^a", "a", File, Verdict{}},
		{"-f^a", "a", Folder, all},
		{"-f^a", "a", Other, all},
		{"-d^a", "a", Folder, Verdict{}},
		{"-d^a", "a", File, all},
		{"-d^a", "a", Other, all},
		{"-F^a", "a", File, Verdict{}},
		{"-D^a", "a", Folder, Verdict{}},
		{"-M^a", "a", Folder, Verdict{Sync: true, Walk: true}},
		{"-S^a", "a", Folder, Verdict{Walk: true, Monitor: true}},
		{"-*^a", "a", File, Verdict{}},
		{"-*^a", "a", Folder, Verdict{}},
		{"-*^a", "a", Other, Verdict{}},
		{"-w^a", "a", Folder, Verdict{Sync: true, Monitor: true}},
		{"-m^a", "a", Folder, Verdict{Sync: true, Walk: true}},
		{"-s^a", "a", Folder, Verdict{Walk: true, Monitor: true}},
		{"-W^a", "a", Folder, Verdict{Sync: true}},
		{"-w^a", "a", File, all},
		{"+f^a -*", "a", File, all},
		{"+f^a -*", "b", File, Verdict{}},
		{"-* +f^a", "a", File, Verdict{}}, // the first match
		{"+w^a -*", "a", Folder, Verdict{Walk: true}},
		{"+W^a -*", "a", Folder, Verdict{Walk: true, Monitor: true}},
		{"+W^a +s^a -*", "a", Folder, all},
		{"-m^a +d^a -*", "a", Folder, Verdict{Sync: true, Walk: true}},
		{"-f^a", "a", Unknown, Verdict{Walk: true, Monitor: true}},
		{"-f^b", "a", Unknown, all},
		{"-w^$", "", Folder, all}, // there would be nothing left
		{"-m^$", "", Folder, Verdict{Sync: true, Walk: true}},
		{"+f^a -*.*", "", Folder, Verdict{Walk: true, Monitor: true}},
	}
	for _, tt := range tests {
		r := parse(t, strings.Fields(tt.rules)...)
		if got := r.Match(tt.path, tt.kind); got != tt.want {
			t.Errorf("%q on %q, kind %d: %+v", tt.rules, tt.path, tt.kind, got)
		}
	}
}

// The example of the manual, whose last line has no newline: nothing but the files
// named authorized_keys.
func TestAuthorizedKeys(t *testing.T) {
	r := parse(t, `+w^$`, `+w^[^/]+$`, `+W^[^/]+/.ssh$`, `+f^[^/]+/.ssh/authorized_keys$`, `-*`)
	for path, kind := range map[string]Kind{"": Folder, "ann": Folder, "ann/.ssh": Folder, "ann/.ssh/id": File, "ann/.bashrc": File,
		"ann/x/.ssh/authorized_keys": File, "ann/.ssh/authorized_keys2": File, "f": File, "ann/l": Other} {
		if r.Admits(path, kind) || r.Passes(path, kind) {
			t.Errorf("%q is admitted", path)
		}
	}
	if p := "ann/.ssh/authorized_keys"; !r.Admits(p, File) || !r.Passes(p, File) || r.Hidden(p) {
		t.Errorf("%q is not admitted", p)
	}
	if !r.Hidden("ann/x") || r.Hidden("ann/.ssh") || r.Hidden("bob") {
		t.Error("what is hidden is wrong")
	}
	if r.Whole("ann/.ssh") || r.Whole("") {
		t.Error("a folder with exclusions is taken as a whole")
	}
}

func TestReach(t *testing.T) {
	r := parse(t, "-w^a/b$", "-m^c$", "-*^d/e$")
	for path, want := range map[string]bool{"a/b": true, "a/b/c": false, "a/b/c/d": false, "a/x": true, "c/x": true, "d/e": false, "d/e/f": false, "d/f": true} {
		if got := r.Admits(path, File); got != want {
			t.Errorf("Admits(%q) = %v", path, got)
		}
	}
	if r.Passes("c/x", File) || !r.Passes("c/x/y", File) {
		t.Error("m speaks of what lies directly in a folder, and of nothing else")
	}
	for path, want := range map[string]bool{"a": false, "a/b": false, "a/c": true, "": false, "d": false, "dd": true, "c": true} {
		if got := r.Whole(path); got != want {
			t.Errorf("Whole(%q) = %v", path, got)
		}
	}
}

func TestNoRules(t *testing.T) {
	var none *Rules
	if !none.Admits("a", File) || !none.Passes("", Folder) || none.Hidden("a") || !none.Whole("") || !none.Reached("a/b") || none.Len() != 0 {
		t.Error("nil admits everything")
	}
}

func TestParse(t *testing.T) {
	if r := parse(t, "# comment", "", "-f^a", "", "-*"); r.Len() != 2 {
		t.Errorf("%d rules", r.Len())
	}
	// The C program lost the last byte of a file without a final newline.
	if r := parse(t, "-f^ab"); !r.Admits("a", File) || r.Admits("ab", File) {
		t.Error("the last byte counts")
	}
	if r := parse(t, "-f "); !r.Admits("a", File) || r.Admits("a b", File) {
		t.Error("a blank is a byte like others")
	}
	for text, want := range map[string]error{
		"f^a": ErrRule, " -f^a": ErrRule, "-": ErrRule, "+": ErrRule, "-x^a": ErrRule, "-f\x00": ErrRule,
		"-f(": ErrExpression, `-f(a)\1`: ErrExpression, "-f" + strings.Repeat("a", MaxLine): ErrRule, strings.Repeat("-f\n", MaxRules+1): ErrRule,
	} {
		r, err := Parse([]byte("+f^ok\n" + text))
		if !errors.Is(err, want) || r != nil {
			t.Errorf("Parse(%.20q) = %v", text, err)
		}
		if err != nil && !strings.HasPrefix(err.Error(), "line ") {
			t.Errorf("the error names no line: %v", err)
		}
	}
}

// A file that an editor of Windows wrote, and blank lines.
func TestParseForeign(t *testing.T) {
	r, err := Parse([]byte("\ufeff-f^a$\r\n\r\n  \t\n # why\r\n-f^b$\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	if r.Len() != 2 || r.Admits("a", File) || r.Admits("b", File) || !r.Admits("c", File) {
		t.Errorf("%d rules", r.Len())
	}
}

// Exclusions that would exclude nothing, as people write them, are refused.
func TestVain(t *testing.T) {
	for _, line := range []string{"-d^/tmp$", "-f^/tmp", `-d^\/tmp$`, "-d^tmp/$", "-f(^/a|b)", "-d^tmp$ ", "-d^tmp$\t# why", "-d^dontsync$ # why", "-d^dontsync # why",
		`-f \.lock$`, "-ddontsync/", "-d^dontsync/", "-f^a//b$", "-f^tmp$x", "-f^a b ", "+f^/etc/passwd$"} {
		if _, err := Parse([]byte(line)); !errors.Is(err, ErrRule) {
			t.Errorf("%q: %v", line, err)
		}
	}
	for _, line := range []string{"-f^cache/", "-*^cache/", "+d^home/", "-w^a/", "-d^a/.", "-f^/?a", "-f^/*a", "-f^/{0,1}a", "-fa//?b", "-d^tmp$|^var$", "-d(^tmp$)", "-f[$]x$",
		`-f\$x`, "-f^#recycle", "-f^a [ ]$", "-f^a b$", `-f^a\ `, "-d/", "-f", "-f ", "-*.*", "-d^tmp[/$]x"} {
		if _, err := Parse([]byte(line)); err != nil {
			t.Errorf("%q: %v", line, err)
		}
	}
}

// Rules that admit some files and deny the rest admit exactly those, wherever they are if the
// folders on the way are added.
func TestAdmitSome(t *testing.T) {
	r := parse(t, "+f^passwd", "+f^hosts$", "+f\\.conf$", "-*.*")
	for path, want := range map[string]bool{"passwd": true, "passwd-": true, "hosts": true, "a.conf": true, "shadow": false, "hosts.allow": false, "d/a.conf": false} {
		if got := r.Passes(path, File); got != want || r.Hidden(path) == want {
			t.Errorf("Passes(%q) = %v", path, got)
		}
	}
	w := r.WithAncestors()
	for path, want := range map[string]bool{"passwd": true, "d/a.conf": true, "d/e/a.conf": true, "d/shadow": false, "shadow": false} {
		if got := w.Passes(path, File); got != want || want && w.Hidden("d") {
			t.Errorf("with ways: Passes(%q) = %v", path, got)
		}
	}
	if w := parse(t, "+f^etc/passwd$", "-*").WithAncestors(); !w.Passes("etc/passwd", File) || !w.Hidden("var") || w.Match("etc", Folder).Sync {
		t.Error("what is on no way is shut")
	}
	if parse(t, "-d^d$", "+f\\.conf$", "-*").WithAncestors().Passes("d/a.conf", File) {
		t.Error("what is shut first stays so")
	}
}

func TestLoad(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if _, err := Load("missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	if _, err := Load(dir); err == nil {
		t.Error("a folder holds no rules")
	}
	if err := os.WriteFile("r", []byte("-f^a"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, load := range []func(string) (*Rules, error){Load, Reload} {
		if r, err := load("r"); err != nil || r.Len() != 1 {
			t.Errorf("%v", err)
		}
	}
	if err := os.WriteFile("r", make([]byte, MaxFile+1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load("r"); !errors.Is(err, ErrRule) {
		t.Errorf("a huge file: %v", err)
	}
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	written := make(chan error, 1)
	go func() { written <- os.WriteFile(pipe, []byte("+f.c$\n-f"), 0o600) }()
	r, err := Load(pipe)
	if err != nil || r.Len() != 2 {
		t.Errorf("a pipe: %v", err)
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
	if _, err := Reload(pipe); !errors.Is(err, ErrOnce) {
		t.Errorf("a pipe read again: %v", err)
	}
}

// Hidden and Whole never contradict what is then said of each path.
func TestHiddenAndWhole(t *testing.T) {
	line := rapid.Custom(func(t *rapid.T) string {
		return rapid.SampledFrom([]string{"+", "-"}).Draw(t, "sign") + rapid.SampledFrom([]string{"f", "d", "w", "m", "W", "s", "*"}).Draw(t, "letter") +
			rapid.SampledFrom([]string{"", "a", "^a", "^a$", "^a/b", "b$", "^$", "^[^/]+$", "^a/b?c", "^(a|b)/c", "^ab*/c"}).Draw(t, "expression")
	})
	name := rapid.SampledFrom([]string{"a", "b", "c", "ac", "bc"})
	rapid.Check(t, func(t *rapid.T) {
		r, err := Parse([]byte(strings.Join(rapid.SliceOfN(line, 0, 5).Draw(t, "rules"), "\n")))
		if err != nil {
			t.Fatal(err)
		}
		names := rapid.SliceOfN(name, 1, 4).Draw(t, "path")
		path := strings.Join(names, "/")
		top := strings.Join(names[:rapid.IntRange(0, len(names)-1).Draw(t, "depth")], "/")
		for _, k := range []Kind{Unknown, File, Folder, Other} {
			if r.Hidden(top) && (r.Admits(path, k) || r.Admits(top, k)) {
				t.Errorf("%q is hidden, %q, kind %d, admitted", top, path, k)
			}
			if r.Whole(top) && r.Reached(top) && !r.Admits(path, k) {
				t.Errorf("%q is whole, %q, kind %d, not admitted", top, path, k)
			}
			if r.Passes(path, k) && !r.Admits(path, k) {
				t.Errorf("%q, kind %d, passes but is not admitted", path, k)
			}
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("+f^a\n-*"), "a/b")
	f.Add([]byte("#\n\n-w\xff[^\n]"), "")
	f.Fuzz(func(t *testing.T, file []byte, path string) {
		r, err := Parse(file)
		if err != nil {
			return
		}
		for _, k := range []Kind{Unknown, File, Folder, Other} {
			if r.Hidden(path) && r.Admits(path, k) {
				t.Errorf("%q is hidden and admitted", path)
			}
		}
	})
}
