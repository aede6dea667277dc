//go:build linux

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The manual's tables and sentences name no command or flag that is not there, and its links lead
// somewhere. Its examples are run by test/install and test/lxc.
func TestDocs(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal(pages, err)
	}
	command, link := regexp.MustCompile("(?m)(?:`|^    )clsync ([a-z][^`#|&;\n]*)"), regexp.MustCompile(`\]\(([^):#]+)(?:#([^)]+))?\)`)
	for _, page := range append(pages, "../../README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range command.FindAllStringSubmatch(string(text), -1) {
			c, rest, _ := rootCommand(nil).Find(strings.Fields(m[1]))
			c.InitDefaultHelpFlag()
			for _, word := range rest {
				name, long := strings.CutPrefix(strings.Split(word, "=")[0], "--")
				if c.HasSubCommands() || long && name != "" && c.Flag(name) == nil && !c.DisableFlagParsing {
					t.Errorf("%s: %s knows no %s", page, c.CommandPath(), word)
				}
			}
		}
		for _, m := range regexp.MustCompile("`((?:cmd|node|monitor|signature|transfer|test)/[\\w/.]+)`").FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat("../../" + m[1]); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
		for _, m := range link.FindAllStringSubmatch(string(text), -1) {
			target, err := os.ReadFile(filepath.Join(filepath.Dir(page), m[1]))
			anchors := strings.NewReplacer(" ", "-", ".", "").Replace(strings.ToLower(string(target)))
			if err != nil || m[2] != "" && !strings.Contains(anchors, "#-"+m[2]+"\n") {
				t.Errorf("%s: %s leads nowhere", page, m[0])
			}
		}
	}
}
