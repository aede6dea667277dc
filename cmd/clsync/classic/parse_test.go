package classic

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/classic"
)

// configured writes a configuration file and returns the options that name it.
func configured(t *testing.T, text string) []string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "conf")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"-H", file}
}

// TestArguments: what comes after "--", and what it means if nothing does.
func TestArguments(t *testing.T) {
	conf := configured(t, "[default]\nmode = direct\nwatch-dir = DIR\n[own]\nconfig-block-inherits = default\n-- = one\n--- = first\n[none]\nconfig-block-inherits = default\n-- =\n[empty]\nconfig-block-inherits = default\n-- = \"\"\n")
	for line, want := range map[string][2][]string{
		"":               {},
		"--":             {}, // as in: clsync ... -- $EXTRA
		"-- ''":          {{}, nil},
		"-- a b":         {{"a", "b"}, nil},
		"-- a --- b":     {{"a"}, {"b"}},
		"-- --- b":       {nil, {"b"}},
		"-- a ---":       {{"a"}, nil},
		"-- a --- ''":    {{"a"}, {}},
		"-Kown":          {{"one"}, {"first"}},
		"-Kown --":       {{"one"}, {"first"}},
		"-Kown -- a":     {{"a"}, nil},
		"-Kown -- --- b": {{"one"}, {"b"}},
		"-Knone":         {},
		"-Kempty":        {{}, nil},
	} {
		args := slices.Clone(conf)
		for word := range strings.FieldsSeq(line) {
			args = append(args, strings.Trim(word, "'"))
		}
		r, err := Parse(args)
		if err != nil {
			t.Errorf("%s: %v", line, err)
			continue
		}
		for i, got := range [][]string{r.Config.Args, r.Config.InitialArgs} {
			if !slices.Equal(got, want[i]) || (got == nil) != (want[i] == nil) {
				t.Errorf("%s: arguments %d are %#v, want %#v", line, i, got, want[i])
			}
		}
	}
}

// TestNoBlock: a block that is not there is an empty one, and is told of.
func TestNoBlock(t *testing.T) {
	conf := configured(t, "[default]\nlabel = x\nmode = simple\n[other]\n")
	args := append(slices.Clone(conf), "-Knone", "-Mdirect", "-W"+t.TempDir())
	r, err := Parse(args)
	if err != nil || r.Config.Label != "nolabel" || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "no block [none]") {
		t.Errorf("%+v, %v", r, err)
	}
	r, err = Parse(append(args, "--config-block-inherits=default"))
	if err != nil || r.Config.Label != "x" {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := Rebuild(args, "", "nor this"); err == nil {
		t.Error("a signal's block that is not there is taken")
	}
}

// TestNoFile: a block that is asked for without a file to look in is told of.
func TestNoFile(t *testing.T) {
	args := []string{"-H/NULL/", "-Mdirect", "-W" + t.TempDir(), "-Ksome"}
	r, err := Parse(args)
	if err != nil || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "no configuration file") {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := Rebuild(args, "", "night"); err == nil {
		t.Error("a signal's block is taken from nowhere")
	}
}

// TestQuiet: --quiet also suppresses errors, but not the exit code.
func TestQuiet(t *testing.T) {
	conf := configured(t, "[default]\nquiet = 1\n")
	for _, c := range []struct {
		args []string
		code int
		told bool
	}{
		{[]string{"-H/NULL/", "-Mdirect", "-W/no/such"}, 2, true},
		{[]string{"-H/NULL/", "-Mdirect", "-W/no/such", "-q"}, 2, false},
		{[]string{"-H/NULL/", "-q", "-Mdirect", "-W/no/such", "--quiet=0"}, 2, true},
		{[]string{"-H/no/such", "-q"}, 255, false},
		{append(slices.Clone(conf), "-Mdirect", "-W/no/such"), 2, false},
		{[]string{"-q", "--no-such-option"}, 22, true}, // it may be what -q was meant to be
	} {
		out, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		code := Main(c.args, Host{Stderr: out})
		fi, err := out.Stat()
		if err != nil || code != c.code || (fi.Size() > 0) != c.told {
			t.Errorf("%q: code %d, %d bytes, %v", c.args, code, fi.Size(), err)
		}
	}
}

// TestVerbose: -v alone changes nothing.
func TestVerbose(t *testing.T) {
	for arg, want := range map[string]int{"-v": 3, "--verbose=": 3, "-v2": 2, "-v1": 1, "-v0": 1, "-v9": 3} {
		r, err := Parse([]string{"-H/NULL/", "-Mdirect", "-W" + t.TempDir(), arg})
		if err != nil || r.Config.Verbose != want {
			t.Errorf("%s: %+v, %v", arg, r, err)
		}
	}
}

// TestRebuild: a signal's block need not say all there is to say, and relative names
// are those of the folder in which the program was started.
func TestRebuild(t *testing.T) {
	conf := configured(t, "[default]\nmode = direct\nwatch-dir = .\nlabel = day\n[night]\ndebug = 5\n[web]\nconfig-block-inherits = default\nlabel = web\n")
	dir, name := filepath.Split(conf[1])
	for _, c := range []struct{ start, label string }{{"default", "day"}, {"web", "web"}} {
		got, err := Rebuild([]string{"-H", name, "-K", c.start}, dir, "night")
		if err != nil || got.Debug != 5 || got.Label != c.label || got.Watch != filepath.Clean(dir) {
			t.Errorf("%s: %+v, %v", c.start, got, err)
		}
	}
	// As in clsync 0.4.5, the block is put over the command line, too.
	conf = configured(t, "[fast]\ndelay-collect = 0\nmode = shell\n")
	got, err := Rebuild(append(conf, "-t6", "-w7", "-Mdirect", "-W"+dir), dir, "fast")
	if err != nil || got.Collect != 0 || got.Gap != 7*time.Second || got.Mode != classic.Direct {
		t.Errorf("a signal's block over the command line: %+v, %v", got, err)
	}
}

// TestIdle: exactly the options that others make ineffective get a note.
func TestIdle(t *testing.T) {
	dir, to := t.TempDir(), t.TempDir()
	for line, want := range map[string]int{
		"-Mdirect --rsync-inclimit=5 --rsync-prefer-include --synclist-simplify -L/x -U": 4,
		"-Mshell -Sx --synclist-simplify -L/x -U":                                        0,
		"-Mrsyncdirect -D" + to + " --rsync-inclimit=5 --rsync-prefer-include -U -t1":    0,
		"-Msimple -Sx -t1 -T1 -w1":                                                       2,
		"-Mdirect --exit-on-no-events --pre-exit-hook true -t1":                          1,
		"-Mdirect --only-initialsync --pre-exit-hook true":                               1,
		"-Mdirect --pre-exit-hook true --max-iterations 5":                               0,
		"-Mdirect --exit-on-no-events -t0 -T0 --synclist-simplify=0":                     0,
		"-Mdirect --sync-on-quit=0":                                                      1,
	} {
		r, err := Parse(append([]string{"-H/NULL/", "-W" + dir}, strings.Fields(line)...))
		if err != nil || len(r.Notes) != want {
			t.Errorf("%s: %+v, %v; want %d notes", line, r, err, want)
		}
	}
}

// TestUnset: an empty value takes back what an inherited block says.
func TestUnset(t *testing.T) {
	conf := configured(t, "[base]\nmode = direct\nwatch-dir = DIR\nthreading = safe\noutput = syslog\nmonitor = poll\nuid = 1\ngid = 1\nsync-handler-uid = 1\n"+
		"[child]\nconfig-block-inherits = base\nthreading =\noutput =\nmonitor =\nuid =\ngid =\nsync-handler-uid =\n")
	r, err := Parse(append(conf, "-Kchild"))
	if err != nil {
		t.Fatal(err)
	}
	c, d := r.Config, defaults()
	if c.Threading != d.Threading || c.Output != d.Output || c.Monitor != "" || c.UID != -1 || c.GID != -1 || c.HandlerUID != -1 {
		t.Errorf("not as if nothing were said: %+v", c)
	}
}

// TestTyped: what people mistype is answered with what was read and what is meant.
func TestTyped(t *testing.T) {
	dir, to := t.TempDir(), t.TempDir()
	t.Chdir(dir)
	if err := os.WriteFile("notes.txt", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ line, want string }{
		{"-Mrsyncdirect -W. DST", `what is "DST"? The destination is -D`},
		{"-Mrsyncdirect -W. -D" + to + " -d 1", `what is "1"?`},
		{"-Mrsyncdirect -W. rsync -- %RSYNC-ARGS% ./ " + to, `what is "rsync"?`},
		{"-Mdirect -W. DST", `what is "DST"?`},
		{"-Mrsyncdirect -W. -- -av DST", "name 1 folders"},
		{"-Mrsyncdirect -W. -D" + to + " -- --- -av DST", "name 1 folders"},
		{"-Mdirect -W. --modification-signature notes.txt", "in a shell write '*'"},
		{"-Mdirect -W. -p safe --only-initialsync", "--threading and --only-initialsync do not"},
		{"-Mdirect -W. -p safe --max-iterations=2", "--threading and --max-iterations do not"},
		{"-Mso -W.", "examples/helper.py"},
		{"-Mdirect -W. --dest_dir=x", "did you mean --destination-dir?"},
		{"-Mdirect -W. --only-initialsync=yes", `want 1 or 0, not "yes"`},
		{"-Mdirect -W. -Smake build", ""},
		{"-Mdirect -W. -- build", ""},
		{"-Mrsyncdirect -W. %RSYNC-ARGS% ./ " + to, ""},
	} {
		_, err := Parse(append([]string{"-H/NULL/"}, strings.Fields(c.line)...))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.line, err, c.want)
		}
	}
	const begin = "\ufeff# from another editor\n[default]\nmode = direct\n"
	for text, want := range map[string]string{
		"watch-dir = DIR \n":                                `/ ": no such file or directory; the blank`,
		"watch-dir = \"DIR\"\n":                             "write it without them",
		"watch-dir = DIR\ndestination-dir = DIR\t\n":        "--destination-dir: stat \"",
		"watch-dir = DIR\nrules-path = x\n":                 "no such option: rules-path; ignored; did you mean rules-file?",
		"watch-dir = DIR\ndest-dir = x\n":                   "did you mean destination-dir?",
		"watch-dir = DIR\nwatch_dir = x\n":                  "did you mean watch-dir?",
		"watch-dir = DIR\nlable = x\n":                      "did you mean label?",
		"watch-dir = DIR\nxyz = x\n":                        "no such option: xyz; ignored",
		"watch-dir = DIR\nmonitor = gio\n":                  "inotify, which it stood on",
		"watch-dir = DIR\nexit-on-sync-skip = 1\nxyz = 1\n": "xyz",
	} {
		r, err := Parse(configured(t, begin+text))
		said := strings.Join(r.Notes, "\n")
		if err != nil {
			said += err.Error()
		}
		if !strings.Contains(said, strings.TrimPrefix(want, "/")) || strings.Contains(text, "skip") && (err != nil || !r.Config.ExitOnSyncSkip) {
			t.Errorf("%q: %s; want %s", text, said, want)
		}
	}
}
