package main

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/clsync/clsync/node/control"
)

// TestAdviceIsSafeToPaste has a shell read the commands that status advises for units whose
// names a user has chosen.
func TestAdviceIsSafeToPaste(t *testing.T) {
	for _, name := range []string{"$(echo)", "`echo`", "a;echo", "it's", `a"b`, `back\`, "two  words", "new\necho", "\xff'$HOME", "*", "!!", "ü", strings.Repeat("long $(echo) ", 15)} {
		units := []control.PathNote{{Path: name, Reason: "odd\x01"}}
		s := control.Status{
			Quorum: &control.Quorum{Majority: true, Twice: []string{name}},
			Trees:  []control.Tree{{Name: "t", BlockedUnits: units, Frozen: units, Unleased: units}},
		}
		s.FindProblems(time.Now())
		s.Escape()
		advised := regexp.MustCompile(`clsync\s+units\s+\w+\s+(\S+?)\.?\s`).FindAllStringSubmatch(statusText(s), -1)
		if len(advised) != 6 {
			t.Fatalf("%d commands in\n%s", len(advised), statusText(s))
		}
		for _, m := range advised {
			if got, err := exec.Command("bash", "-c", "printf '<%s>' "+m[1]).Output(); err != nil || string(got) != "<"+name+">" {
				t.Errorf("%s gives %q, want %q: %v", m[0], got, name, err)
			}
		}
	}
}

func TestAdvisedUnitIsNoOption(t *testing.T) {
	root := rootCommand(nil)
	claim, _, err := root.Find([]string{"units", "claim"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	claim.RunE = func(_ *cobra.Command, args []string) error { got = args; return nil }
	root.SetArgs([]string{"units", "claim", shellWord("--alone")})
	if err := root.Execute(); err != nil || !slices.Equal(got, []string{"--alone"}) {
		t.Errorf("claims %q: %v", got, err)
	}
}
