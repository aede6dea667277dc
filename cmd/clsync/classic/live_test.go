package classic

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/clsync/clsync/node/classic/rsyncargs"
	"github.com/clsync/clsync/signature"
)

func TestLive(t *testing.T) {
	for line, args := range map[string][]string{
		"--destination-dir=/b": {"/a/", "/b"},
		"--destination-dir=h:b --rules-file /r --label=x -- --exclude=100%% -f 'P x' %RSYNC-ARGS% -z -e 'ssh -p 2' %watch-dir%/ %destination-dir%/": {
			"-z", "--rules-file", "/r", "-e", "ssh -p 2", "--label=x", "/a/", "--exclude=100%", "h:b", "-f", "P x",
		},
		// Letters come in clusters, and the value of the last one may come after it.
		"--destination-dir=h:/b -- %RSYNC-ARGS% -avze ssh %watch-dir%/ %destination-dir%/":                                                    {"-avze", "ssh", "/a/", "h:/b"},
		"--destination-dir=/b -- %RSYNC-ARGS% -aB 4096 -aT /tmp -aT/tmp --stderr all %watch-dir%/ %destination-dir%/":                         {"-aB", "4096", "-aT", "/tmp", "-aT/tmp", "--stderr", "all", "/a/", "/b"},
		"--destination-dir=/b -- -CFF -f '- *.o' '-f- *.a' --filter=:C --filter=-C %RSYNC-ARGS% -avz -a -efC %watch-dir%/ %destination-dir%/": {"-aCvFzF", "-af", "- *.o", "-f- *.a", "-efC", "/a/", "/b"},
		// What rsync would add behind our own rules, or open in the watched folder.
		"--destination-dir=/b -- -0 --exclude-from=/here/x --include-from /here/y --filter '. /here/z' --no-from0 '--filter=P *~' %RSYNC-ARGS% -ab --log-file=/here/l %watch-dir%/ %destination-dir%/": {
			"-ab0", "--exclude-from=x", "--include-from", "y", "--log-file=l", "--filter", ". z", "/a/", "/b",
		},
		"--destination-dir=/b -- '--filter=P *.old' %RSYNC-ARGS% -a --backup --suffix .old %watch-dir%/ %destination-dir%/": {"-a", "--backup", "--suffix", ".old", "/a/", "/b"},
		"--destination-dir=/b -- %RSYNC-ARGS% -ab --backup-dir=../old %watch-dir%/ %destination-dir%/":                      {"-ab", "--backup-dir=../old", "/a/", "/b"},
	} {
		line = "clsync --mode=rsyncdirect --watch-dir=/a " + strings.Replace(line, " ", " --delay-sync=0 --delay-collect=0 --delay-collect-bigfile=0 ", 1)
		if !strings.Contains(line, "--delay") {
			line += " --delay-sync=0 --delay-collect=0 --delay-collect-bigfile=0"
		}
		got, printOnly, err := Live(args)
		here, err2 := os.Getwd()
		if err != nil || err2 != nil || printOnly || strings.ReplaceAll(signature.ShellQuote(got...), here, "/here") != line {
			t.Errorf("%q:\n %s, %v\nwant %s", args, signature.ShellQuote(got...), err, line)
		}
		if err == nil {
			if _, _, err := read(got[1:]); err != nil {
				t.Errorf("%s: %v", signature.ShellQuote(got...), err)
			}
		}
	}
	for _, args := range [][]string{{}, {"/a/"}, {"/a", "/b"}, {"h:/a/", "/b"}, {"/a/", "/b", "/c"}, {"/a/", "/b", "-e"}, {"/a/", "/b", "-ave"}} {
		if _, _, err := Live(args); err == nil {
			t.Errorf("%q is taken", args)
		}
	}
	if _, printOnly, err := Live([]string{"--print-command", "/a/", "/b"}); err != nil || !printOnly {
		t.Errorf("print: %v, %v", printOnly, err)
	}
}

// TestRsyncOptions: which of rsync's options take a value is what rsync itself says.
func TestRsyncOptions(t *testing.T) {
	help, err := exec.Command("rsync", "--help").Output()
	if err != nil {
		t.Skip("needs rsync: ", err)
	}
	row := regexp.MustCompile(`(?m)^(?:(--[\w-]+)(=?)\S*?(?:, (-\w|-@))?|(-\w)) .*?(?:aka (--\w+))?\)?$`)
	rows := row.FindAllSubmatch(help, -1)
	if len(rows) < 100 {
		t.Fatalf("rsync --help has %d options", len(rows))
	}
	for _, m := range rows {
		for _, name := range []string{string(m[1]), string(m[3]), string(m[4]), string(m[5])} {
			if want := len(m[2]) > 0; name != "" && rsyncargs.TakesNext(name) != want {
				t.Errorf("%s takes a value: %v, and we think %v", name, want, !want)
			}
		}
	}
}
