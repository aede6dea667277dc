package signature

import (
	"os/exec"
	"strings"
	"testing"
)

// TestShellQuote: a shell gives back the words that were put in.
func TestShellQuote(t *testing.T) {
	if got := ShellQuote("clsync", "nodes", "remove", "web-1"); got != "clsync nodes remove web-1" {
		t.Error(got)
	}
	words := []string{"", "a b", "it's", "$(id)", "`id`", "a\nb", `\`, "\xff", "*", "~", "-x", "!!", "ä", "'"}
	out, err := exec.Command("sh", "-c", `printf '%s\0' `+ShellQuote(words...)).Output()
	if err != nil {
		t.Fatal(err)
	}
	if want := strings.Join(words, "\x00") + "\x00"; string(out) != want {
		t.Errorf("%q, want %q", out, want)
	}
}

func TestShellWord(t *testing.T) {
	for name, want := range map[string]string{"c1": "c1", ".": "'.'", "-x": "./-x", "a b": `$'a\040b'`} {
		if got := ShellWord(name); got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
	}
}
