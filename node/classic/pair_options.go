package classic

import (
	"slices"
	"strings"
)

// harmless are the rsync options that two-way replication implies, or that do not affect the copy.
var harmless = struct {
	letters string
	words   []string
}{
	"aArlptgoDHXSzvqhPic",
	[]string{"--archive", "--acls", "--xattrs", "--hard-links", "--sparse", "--compress", "--verbose", "--quiet", "--human-readable",
		"--progress", "--partial", "--stats", "--numeric-ids", "--itemize-changes", "--checksum", "--whole-file", "--no-whole-file"},
}

// oneWayOnly names an option of this instance that two-way replication does not support; "" if there is none.
func (c *Config) oneWayOnly() string {
	switch {
	case c.RulesFile != "":
		return "rules file"
	case c.PreExitHook != "":
		return "pre-exit hook"
	case c.ExcludeMounts, c.OneFileSystem:
		return "limit to one file system"
	}
	for _, args := range [][]string{c.Args, c.InitialArgs} {
		if args == nil {
			continue
		}
		n := len(args)
		if n < 3 || !slices.Contains(args, "%RSYNC-ARGS%") || args[n-2] != "%watch-dir%/" || args[n-1] != "%destination-dir%/" {
			return "arguments of one's own for rsync"
		}
		for _, a := range args[:n-2] {
			if a != "%RSYNC-ARGS%" && !isHarmless(a) {
				return "option " + a + " of rsync"
			}
		}
	}
	return ""
}

func isHarmless(arg string) bool {
	if strings.HasPrefix(arg, "--") {
		word, _, _ := strings.Cut(arg, "=")
		return slices.Contains(harmless.words, arg) || slices.Contains([]string{"--info", "--compress-choice", "--compress-level"}, word)
	}
	return len(arg) > 1 && arg[0] == '-' && strings.Trim(arg[1:], harmless.letters) == ""
}
