// Package guide reads the commands out of the manual, so that tests run what users paste.
package guide

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A Step is one command of a page, the servers it is meant for, and what it prints.
type Step struct {
	Servers []string
	Command string
	Prints  string
}

var (
	prompt  = regexp.MustCompile(`^(server\d)# (.*)`)
	aServer = regexp.MustCompile(`server\d`)
)

// Read reads the commands of a page, by heading. Those without a prompt are for the
// servers that the paragraph before them names.
func Read(t testing.TB, page string) map[string][]Step {
	t.Helper()
	text, err := os.ReadFile("../../" + page)
	if err != nil {
		t.Fatal(err)
	}
	steps := map[string][]Step{}
	heading, paragraph := "", ""
	for block := range strings.SplitSeq(string(text), "\n\n") {
		if !strings.HasPrefix(block, "    ") {
			if strings.HasPrefix(block, "#") {
				heading = strings.TrimLeft(block, "# ")
			}
			paragraph = block
			continue
		}
		indent := block[:len(block)-len(strings.TrimLeft(block, " "))]
		lines := strings.Split(strings.TrimRight(strings.ReplaceAll("\n"+block, "\n"+indent, "\n")[1:], "\n"), "\n")
		if prompt.MatchString(lines[0]) {
			steps[heading] = append(steps[heading], prompted(lines)...)
			continue
		}
		servers := aServer.FindAllString(strings.ReplaceAll(paragraph, "both servers", "server1 server2"), -1)
		slices.Sort(servers)
		servers = slices.Compact(servers)
		for _, l := range lines {
			steps[heading] = append(steps[heading], Step{Servers: servers, Command: l})
		}
	}
	return steps
}

// prompted reads commands with what they read and print.
func prompted(lines []string) (all []Step) {
	here := false
	for _, l := range lines {
		m := prompt.FindStringSubmatch(l)
		switch {
		case here:
			all[len(all)-1].Command += "\n" + l
			here = l != "E"
		case m != nil:
			all, here = append(all, Step{Servers: m[1:2], Command: m[2]}), strings.HasSuffix(m[2], "<<'E'")
		default:
			all[len(all)-1].Prints += l + "\n"
		}
	}
	return all
}

var anUnit = regexp.MustCompile(`[KMG]iB`)

// Printed is the pattern of what a command prints: numbers, times and digests differ, lines
// may be broken elsewhere, and "..." stands for more.
func Printed(text string) *regexp.Regexp {
	var words []string
	for w := range strings.FieldsSeq(text) {
		switch {
		case w == "...":
			w = `.*`
		case w == "-": // a time that has not begun
			w = `(-|\S+ s)`
		case strings.Contains(w, "iB"):
			w = anUnit.ReplaceAllString(regexp.QuoteMeta(w), `[KMG]?i?B`)
		case strings.ContainsAny(aServer.ReplaceAllString(strings.ReplaceAll(w, "c1", ""), ""), "0123456789"):
			w = `\S+`
		default:
			w = regexp.QuoteMeta(w)
		}
		words = append(words, w)
	}
	return regexp.MustCompile("(?s)" + strings.Join(words, `\s+`))
}

var looking = regexp.MustCompile(`^(clsync (status|verify|units (list|show)|(conflicts|nodes) list)|lxc-info|tail|diff|cat /)`)

// Repeatable tells whether a command only looks, or is refused. It may have to be run again
// until it prints what the page shows.
func (s Step) Repeatable() bool {
	return looking.MatchString(s.Command) || strings.HasPrefix(s.Prints, "clsync: ")
}
