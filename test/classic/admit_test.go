package classic

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestAdmitSome: rules that admit some files and deny the rest copy exactly those, in every mode;
// what they leave out at the destination stays.
func TestAdmitSome(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, f := range []string{"passwd", "hosts", "a.conf", "shadow", "secret.key", "sub/b.conf", "sub/shadow"} {
		w.write("from/"+f, "1")
	}
	w.write("rules", "+f^passwd$\n+f^hosts$\n+f\\.conf$\n-*.*") // without a newline
	// By itself rsync takes a second edit of the same size within one second for none.
	w.script("our/filter", `shift 2; exec rsync -aH --modify-window=-1 --delete --exclude-from="$2" --include-from="$1" --exclude='*' /from/ /shell/`)
	w.script("our/each", `test -f "$4" && exec cp "$4" /simple/`)
	const common = "exec clsync -w0 -t0 -W /from -R /rules --ignore-exitcode=1 "
	modes := map[string]string{
		"rsync":  common + "-M rsyncdirect -D /rsync",
		"args":   common + "-M rsyncdirect -D /args -- %RSYNC-ARGS% %watch-dir%/ %destination-dir%/",
		"shell":  common + "-M rsyncshell -S /our/filter -D /shell",
		"direct": common + "-M direct -S cp -D /direct",
		"simple": common + "-M simple -S /our/each",
		"live":   "exec clsync live -a --delete --rules-file /rules /from/ /live/",
		"ways":   common + "-M rsyncdirect -D /ways --auto-add-rules-w",
	}
	for mode, line := range modes {
		w.write(mode+"/other", "own")
		if mode != "direct" && mode != "simple" {
			w.write(mode+"/old.conf", "gone since")
		}
		w.start(line)
	}
	differs := ""
	t.Cleanup(func() { t.Log(differs) })
	w.eventually("the first copies", 20*time.Second, func() bool {
		differs = w.unlike(modes, "a.conf hosts other passwd")
		return differs == ""
	})
	for _, f := range []string{"a.conf", "new.conf", "new.key", "shadow", "sub/b.conf", "sub/shadow"} {
		w.write("from/"+f, "2")
	}
	w.eventually("the changes", 20*time.Second, func() bool {
		for mode := range modes {
			if w.read(mode+"/a.conf") != "2" {
				differs = mode + " has the old a.conf"
				return false
			}
		}
		differs = w.unlike(modes, "a.conf hosts new.conf other passwd")
		return differs == "" && w.read("ways/sub/b.conf") == "2"
	})
}

// unlike names a destination that does not have exactly these files; "ways" has one more.
func (w *world) unlike(modes map[string]string, files string) string {
	for mode := range modes {
		var have []string
		err := filepath.WalkDir(w.path(mode), func(p string, d os.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				rel, _ := filepath.Rel(w.path(mode), p)
				have = append(have, rel)
			}
			return err
		})
		want := strings.Fields(files)
		if mode == "ways" {
			want = append(want, "sub/b.conf")
		}
		if err != nil || !slices.Equal(have, want) {
			return fmt.Sprintf("%s has %q, %v", mode, have, err)
		}
	}
	return ""
}
