package scan

import (
	"testing"

	"github.com/clsync/clsync/signature/rules"
)

func TestMayMute(t *testing.T) {
	r, err := rules.Compile([]string{"cache/", "*.log", ".*"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for folder, want := range map[string]bool{
		"a/cache":             true,
		"a/cache/b":           true,
		"a":                   false, // although some of its files are ignored
		"":                    false,
		".clsync/staging/b1":  true,
		".clsync/grace/run/3": false, // although a pattern matches
	} {
		if got := mayMute(r, folder); got != want {
			t.Errorf("mayMute(%q) = %v", folder, got)
		}
	}
}
