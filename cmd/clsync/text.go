package main

import (
	"fmt"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
)

// terminal escapes unprintable characters. Quotes and backslashes stay, because the text may be escaped already.
func terminal(s string) string { return control.Printable(s) }

// shellWord quotes a name, as escaped by the daemon, for a command that people may paste into a shell.
func shellWord(escaped string) string {
	if name, err := control.Unescape(escaped); err == nil {
		return signature.ShellWord(name)
	}
	return signature.ShellWord(escaped)
}

// onTerminal tells whether f is a terminal.
func onTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), getTerminal)
	return err == nil
}

// columns returns the width for wrapped text: the terminal's within bounds, or 80.
func columns() int {
	if size, err := unix.IoctlGetWinsize(int(os.Stdout.Fd()), unix.TIOCGWINSZ); err == nil && size.Col > 0 {
		return max(40, min(int(size.Col), 120))
	}
	return 80
}

// shortIDs shortens IDs to unique prefixes on a terminal, so that tables fit. Programs get them whole.
func shortIDs(ids []string) []string {
	if !onTerminal(os.Stdout) {
		return ids
	}
	return unique(ids)
}

func unique(ids []string) []string {
	for n := 8; ; n += 4 {
		seen, short, longer := map[string]bool{}, make([]string, len(ids)), false
		for i, id := range ids {
			short[i] = id[:min(n, len(id))]
			longer = longer || len(id) > n && seen[short[i]]
			seen[short[i]] = true
		}
		if !longer {
			return short
		}
	}
}

// bytesText is a number of bytes for people.
func bytesText(n int64) string {
	for _, u := range []struct {
		size int64
		name string
	}{{1 << 40, "TiB"}, {1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}} {
		if n >= u.size {
			return fmt.Sprintf("%.1f %s", float64(n)/float64(u.size), u.name)
		}
	}
	return fmt.Sprintf("%d B", n)
}

// ago is a duration for people: two units at the most.
func ago(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %d min", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}

// pieces splits a sentence into words. A command after a colon stays one piece if it fits a line, so
// that it can be copied.
func pieces(s string, width int) (all []string) {
	words := strings.Fields(s)
	for i := 0; i < len(words); i++ {
		piece := words[i]
		if i > 0 && strings.HasSuffix(words[i-1], ":") && (piece == "clsync" || piece == "systemctl") {
			end := i
			for end < len(words)-1 && !strings.ContainsAny(words[end][len(words[end])-1:], ".,;") {
				end++
			}
			if whole := strings.Join(words[i:end+1], " "); utf8.RuneCountInString(whole) <= width {
				piece, i = whole, end
			}
		}
		all = append(all, piece)
	}
	return all
}

// wrap breaks a sentence into lines of at most width characters.
func wrap(s string, width int) []string {
	var lines []string
	line := ""
	for _, word := range pieces(s, width) {
		if line != "" && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width {
			lines = append(lines, line)
			line = ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return append(lines, line)
}
