package classic

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestUnfit: what would have rsync destroy the copy or the source, or change what names
// mean, is refused, however it is written; what does the same in one run for everything
// is not.
func TestUnfit(t *testing.T) {
	d := t.TempDir()
	for _, name := range []string{"a", "b"} {
		if err := os.Mkdir(filepath.Join(d, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(d)
	for _, options := range []string{
		"--delete-excluded", "--delete --delete-excluded", "--remove-source-files", "--remove-sent-files", "--relative", "-R", "-avR", "-zRe ssh",
		"--files-from=l", "--files-from l", "--old-dirs", "--read-batch=f", "--write-batch f", "--only-write-batch=f", "-V",
		"-M--delete-excluded", "-M --delete-excluded", "--remote-option=--delete-excluded", "-aM--remove-source-files",
		"-f R_*.o", "-fR_*.o", "--filter=R_*.o", "--filter risk_*.o", "--filter=risk,p_*.o", "--filter=+r_*.o", "--filter=+,r_*.o", "--filter=include,r_*.o",
		"--log-file=a/log",
	} {
		words := strings.Fields(options)
		command, _, err := Live(slices.Concat([]string{"-a"}, words, []string{"a/", "b"}))
		if err != nil {
			t.Fatalf("%s: %v", options, err)
		}
		direct := slices.Concat([]string{"-Mrsyncdirect", "-Wa", "-Db", "--", "%RSYNC-ARGS%"}, words, []string{"%watch-dir%/", "%destination-dir%/"})
		own := slices.Concat([]string{"-Mdirect", "-Srsync", "-Wa", "-Db", "--", "-a", "%RSYNC-ARGS%"}, words, []string{"%watch-dir%/", "%destination-dir%/"})
		for _, args := range [][]string{command[1:], direct, own} {
			if strings.Contains(options, "log") && &args[0] != &command[1] {
				continue // it is said from the watched folder there
			}
			_, err := Parse(append([]string{"-H/NULL/"}, args...))
			var w *Wrong
			if !errors.As(err, &w) || w.Code != codeUsage {
				t.Errorf("%q: %v", args, err)
			}
		}
	}
	for _, args := range [][]string{
		{"-Mrsyncdirect", "--", "-a", "--delete", "--delete-excluded", "--exclude=x", "a/", "b/"},                    // all of it each time
		{"-Mrsyncdirect", "--", "-a", "--remove-source-files", "a/", "b/"},                                           // an outbox
		{"-Mdirect", "-Srsync", "-Db", "--", "-aR", "--remove-source-files", "%INCLUDE-LIST%", "%destination-dir%/"}, // the same
		{"-Mrsyncdirect", "-Db", "--", "%RSYNC-ARGS%", "-e", "ssh -R 1:h:2", "--delete", "-f", "-r x", "-f", "P R", "--exclude=R x", "%watch-dir%/", "%destination-dir%/"},
	} {
		if _, err := Parse(append([]string{"-H/NULL/", "-Wa"}, args...)); err != nil {
			t.Errorf("%q: %v", args, err)
		}
	}
}

// TestIdleFilters: filters that our own would shadow get a note.
func TestIdleFilters(t *testing.T) {
	for line, want := range map[string]string{
		"%RSYNC-ARGS% --exclude=.tmp -avf x --cvs-exclude": "--exclude -f --cvs-exclude",
		"-C %RSYNC-ARGS%": "-C",
		"-C --filter=-C --exclude=a %RSYNC-ARGS% -av": "",
		"-a --exclude=.tmp %watch-dir%/":              "",
	} {
		if got := strings.Join(shadowedFilters(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}
