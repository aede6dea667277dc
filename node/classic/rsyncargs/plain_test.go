package rsyncargs

import (
	"slices"
	"strings"
	"testing"
)

func words(line string) []string {
	return strings.Fields(strings.NewReplacer("OURS", "%RSYNC-ARGS%", "FROM", "%watch-dir%/").Replace(line))
}

func TestPlain(t *testing.T) {
	for line, want := range map[string]bool{
		"OURS FROM to": true,
		"OURS -avz --delete --bwlimit=5000 FROM h:to": true,
		"-e ssh OURS --chown www FROM to":             true,
		"OURS -ze ssh FROM to":                        true,

		"":                                    false,
		"-a FROM to":                          false,
		"OURS other/ to":                      false,
		"OURS FROM more to":                   false,
		"OURS FROM to -z":                     false,
		"OURS -- FROM to":                     false,
		"OURS -zL FROM to":                    false,
		"--exclude .git OURS FROM to":         false,
		"OURS --delete-after FROM to":         false,
		"OURS --password-file=/p FROM to":     false,
		"OURS -M--exclude=x FROM to":          false,
		"OURS -e %INCLUDE-LIST-PATH% FROM to": false,
	} {
		if got := Plain(words(line)); got != want {
			t.Errorf("%q: %v", line, got)
		}
	}
}

func TestOverrule(t *testing.T) {
	for line, want := range map[string]string{
		"OURS FROM to":                  "OURS NEW FROM to",
		"-H OURS -e ssh FROM to":        "-H OURS -e ssh NEW FROM to",
		"OURS FROM to -H":               "OURS FROM to -H NEW",
		"OURS -H -- FROM -to":           "OURS -H NEW -- FROM -to",
		"-- lock rsync OURS -H FROM to": "-- lock rsync OURS -H NEW FROM to",
		"OURS FROM to -e":               "OURS FROM to -e NEW",
	} {
		if got := Overrule(words(line), "NEW"); !slices.Equal(got, words(want)) {
			t.Errorf("%s: %q", line, got)
		}
	}
}

func TestShallow(t *testing.T) {
	if got := Shallow(words("OURS -rt --delete FROM to")); !slices.Equal(got, words("OURS -rt --no-recursive FROM to")) {
		t.Errorf("%q", got)
	}
}
