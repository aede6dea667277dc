package classic

import (
	"errors"
	"strings"
	"testing"

	"github.com/clsync/clsync/cmd/clsync/classic/getopt"
)

// TestTable: every row says what the parser, help and the man page need.
func TestTable(t *testing.T) {
	longs, shorts := map[string]bool{}, map[byte]bool{}
	groups := map[Group]bool{}
	for _, g := range Groups {
		groups[g] = true
	}
	for i := range Options {
		o := &Options[i]
		if o.Long == "" || longs[o.Long] {
			t.Errorf("%q: no name, or one that is there twice", o.Long)
		}
		longs[o.Long] = true
		if o.Short != 0 && shorts[o.Short] {
			t.Errorf("-%c is there twice", o.Short)
		}
		shorts[o.Short] = true
		if !groups[o.Group] {
			t.Errorf("--%s is in no group", o.Long)
		}
		if (o.Fate == Honoured) != (o.set != nil) || (o.Fate == Honoured) != (o.Help != "") || (o.Fate != Honoured) != (o.Why != "") {
			t.Errorf("--%s: what is honoured has a help and does something, all else says why", o.Long)
		}
		if o.Arg == getopt.Required && o.Value == "" {
			t.Errorf("--%s: its value has no name", o.Long)
		}
		if strings.HasSuffix(o.Text(), ".") {
			t.Errorf("--%s: help ends in a full stop", o.Long)
		}
	}
}

// TestOld: every option of clsync 0.4.5, and its letter, is known.
func TestOld(t *testing.T) {
	const old = `watch-dir:W destination-dir:D sync-handler:S mode:M rules-file:R label:l threading:p retries:r
ignore-failures ignore-exitcode:x timeout-sync:k standby-file delay-collect:t delay-collect-bigfile:T
threshold-bigfile:B delay-sync:w max-iterations lists-dir:L dont-unlink-lists:U rsync-inclimit rsync-prefer-include
have-recursive-sync synclist-simplify full-initialsync:F only-initialsync skip-initialsync exit-on-no-events sync-on-quit
modification-signature cancel-syscalls monitor one-file-system exclude-mount-points:X exit-on-sync-skipping
fts-experimental-optimization background:b pid-file:z status-file config-file:H config-block:K config-block-inherits
custom-signals output:Y debug:d quiet:q verbose:v dump-dir help:h version:V pre-exit-hook exit-hook socket:s socket-own
socket-mod socket-auth uid:u gid:g privileged-uid privileged-gid sync-handler-uid sync-handler-gid preserve-capabilities:C
inherit-capabilities splitting secure-splitting check-execvp-arguments add-permitted-hook-files forget-privthread-info
permit-mprotect shm-mprotect seccomp-filter chroot pivot-root mountpoints detach-network detach-ipc detach-miscellanea
forbid-devices cgroup-group-name cluster-iface:c cluster-ip:m cluster-port:P cluster-timeout:G cluster-node-name:n
cluster-hash-dl-min:o cluster-hash-dl-max:O cluster-scan-dl-max`
	for want := range strings.FieldsSeq(old) {
		long, short, _ := strings.Cut(want, ":")
		found := false
		for i := range Options {
			o := &Options[i]
			if o.Long == long && (short == "" && o.Short == 0 || short != "" && o.Short == short[0]) {
				found = true
			}
		}
		if !found {
			t.Errorf("--%s, -%s is not in the table", long, short)
		}
	}
}

// TestFates: what is not honoured is refused with what replaces it, or accepted with
// a line that says why it has no effect. A value that asks for nothing passes, and 0
// is one for switches only: it is also a user, a name and a folder.
func TestFates(t *testing.T) {
	dir := t.TempDir()
	for i := range Options {
		o := &Options[i]
		if o.Fate == Honoured {
			continue
		}
		parse := func(value string) (*Request, error) {
			return Parse([]string{"-H/NULL/", "-Mdirect", "-Strue", "-W" + dir, "--" + o.Long + "=" + value})
		}
		refused := func(value string) {
			var w *Wrong
			if _, err := parse(value); !errors.As(err, &w) || w.Code != codeUsage || !strings.Contains(w.Msg, o.Why) {
				t.Errorf("--%s=%s: %v", o.Long, value, err)
			}
		}
		if o.Fate == Refused {
			refused("1")
			if o.Value != "" && o.Off != "0" {
				refused("0")
			}
			off := []string{"", o.Off}
			if o.Value == "" {
				off = []string{"", "0", "0x0"}
			}
			for _, value := range off {
				if r, err := parse(value); err != nil || len(r.Notes) > 0 {
					t.Errorf("--%s=%s: %v", o.Long, value, err)
				}
			}
			continue
		}
		if r, err := parse("1"); err != nil || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], o.Why) {
			t.Errorf("--%s: %v, %+v", o.Long, err, r)
		}
	}
	for _, off := range []string{"--pivot-root=off", "--detach-network=off", "--chroot=", "--splitting=0", "--detach-ipc=0", "--inherit-capabilities=dont-touch"} {
		if _, err := Parse([]string{"-H/NULL/", "-Mdirect", "-Strue", "-W" + dir, off}); err != nil {
			t.Errorf("%s: %v", off, err)
		}
	}
}

func TestHelp(t *testing.T) {
	var b strings.Builder
	if err := Help(&b); err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(b.String(), "\n") {
		if len(line) > helpWidth+10 {
			t.Errorf("long line: %s", line)
		}
	}
	for i := range Options {
		o := &Options[i]
		if hidden := o.Hidden || o.Fate == Refused; strings.Contains(b.String(), " --"+o.Long) == hidden {
			t.Errorf("--%s: hidden %v, and help says otherwise", o.Long, hidden)
		}
	}
}

func TestNumber(t *testing.T) {
	for in, want := range map[string]int64{"": 0, "0": 0, " 5\n": 5, "0x10": 16, "010": 8, "134217728": 134217728} {
		if got, err := number(in); err != nil || got != want {
			t.Errorf("number(%q) = %d, %v", in, got, err)
		}
	}
	for _, in := range []string{"1.5", "abc", "-1", "dd", "09", "5s", "9223372036854775808", "0x"} {
		if got, err := number(in); err == nil {
			t.Errorf("number(%q) = %d", in, got)
		}
	}
}
