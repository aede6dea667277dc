package rules

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestExpressions(t *testing.T) {
	tests := []struct {
		expr string
		path string
		want bool
	}{
		{"", "", true},
		{"", "a", true},
		{"^$", "", true},
		{"^$", "a", false},
		{"^[^/]+$", "home", true},
		{"^[^/]+$", "home/a", false},
		{"^[Dd]ont[Ss]ync$", "dontSync", true},
		{"^[Dd]ont[Ss]ync$", "a/dontSync", false},
		{".c$", "a.c", true},
		{".c$", "abc", true},
		{`\.c$`, "abc", false},
		{"^.$", "\xff", true},
		{"^.$", "é", false}, // bytes, not text
		{"^..$", "é", true},
		{"^[\xe0-\xef]$", "\xe9", true},
		{"^é+$", "éé", false},
		{"^é+$", "é\xa9", true},
		{"^a.b$", "a\nb", true},
		{"^a[^x]b$", "a\nb", true},
		{"^b", "a\nb", false}, // no lines in a path
		{"a$", "a\nb", false},
		{`^[\n]$`, "n", true}, // a backslash in brackets is itself
		{`^[\n]$`, `\`, true},
		{`^[\n]$`, "\n", false},
		{`^[]a]$`, "]", true},
		{`^[^]a]$`, "]", false},
		{`^[a-]$`, "-", true},
		{`^[[:alnum:]_-]+$`, "a-Z_9", true},
		{`^[[:alpha:]]$`, "\xe9", false},
		{`^[[.-.]x]$`, "-", true},
		{`^[[=a=]]$`, "a", true},
		{`^a)$`, "a)", true},
		{`^a}$`, "a}", true},
		{`^(a|b|)c$`, "c", true},
		{`^()$`, "", true},
		{`^a{2}$`, "aa", true},
		{`^a{,2}$`, "", true},
		{`^a{2,}$`, "a", false},
		{`^a**$`, "aaa", true},
		{`^(ab)+?$`, "", true}, // "?" repeats "+", it does not make it lazy
		{`a^b`, "a^b", false},
		{`a\^b`, "a^b", true},
		{`\n`, "n", true},
		{`^\w+\W\w+$`, "a-b_2", true},
		{`\bfoo\b`, "a foo b", true},
		{`\bfoo\b`, "afoo", false},
		{`^a(b(c(d)))e$`, "abcde", true},
	}
	for _, tt := range tests {
		e, err := compile(tt.expr)
		if err != nil {
			t.Errorf("compile(%q): %v", tt.expr, err)
			continue
		}
		if got := e.match(tt.path); got != tt.want {
			t.Errorf("%q matches %q: %v", tt.expr, tt.path, got)
		}
	}
	for _, bad := range []string{"*a", "+", "?", "{1}", "^*", "$+", "(*a)", "a|*b", "(a", "((a)", "[a", "[", "[]", "[^]", "[[:alpha]", "[[:nope:]]",
		"[b-a]", "[a-c-e]", "[[:alpha:]-z]", "[a-[:alpha:]]", "[[.ab.]]", `a\`, "a{", "a{1", "a{}", "a{,}", "a{x}", "a{2,1}", "a{1001}", `(a)\1`, `\<a`, `a\>`,
		strings.Repeat("(", 300) + strings.Repeat(")", 300), "((((a{1000}){1000}){1000}){1000})"} {
		if _, err := compile(bad); err == nil {
			t.Errorf("compile(%.40q) is no error", bad)
		}
	}
}

// exprGen makes expressions of which most are well-formed.
func exprGen() *rapid.Generator[string] {
	piece := rapid.SampledFrom([]string{"a", "b", "c", "/", "-", "]", "}", ")", "\xe9", "\n", ".", "^", "$", "[ab]", "[^a]", "[]a]", "[^]b]", "[a-c]", "[a-]",
		"[--b]", "[%--]", "[[:alpha:]]", "[[:punct:]/]", "[^[:space:]]", "[[.a.]-c]", "[[=b=]]", `[\n]`, `\.`, `\n`, `\w`, `\W`, `\s`, `\S`, `\b`, `\(`, `\]`,
		"*", "+", "?", "{2}", "{1,2}", "{0,1}", "{,2}", "{1,}", "{", "|", "(", "(a|b)", "(^a|b$)", "()", "[", "[a-c-e]", "[b-a]", "(ab)"})
	return rapid.Custom(func(t *rapid.T) string {
		return strings.Join(rapid.SliceOfN(piece, 0, 6).Draw(t, "pieces"), "")
	})
}

func pathGen() *rapid.Generator[string] {
	return rapid.Custom(func(t *rapid.T) string {
		return strings.Join(rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c", "/", "-", "]", ")", "}", "\xe9", "\n", " ", ".", "n", `\`, "^", "$"}), 0, 5).Draw(t, "bytes"), "")
	})
}

// What an expression matches is what regcomp and regexec of the C library say,
// which bash hands on. Left out is where that one errs: a newline in the path next
// to an anchor in the middle, and {,n} after a group with an anchor.
func TestExpressionsAgainstTheCLibrary(t *testing.T) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("needs bash")
	}
	type question struct{ expr, path string }
	var asked []question
	var in bytes.Buffer
	for n := range 10000 {
		// Examples of a generator are a function of the number: the same in every run.
		q := question{exprGen().Example(n), pathGen().Example(n + 1)}
		if strings.Contains(q.path, "\n") && strings.ContainsAny(q.expr, "^$") || strings.Contains(q.expr, "){,") {
			continue
		}
		asked = append(asked, q)
		fmt.Fprintf(&in, "%s\x00%s\x00", q.expr, q.path)
	}
	cmd := exec.Command(bash, "-c", `while IFS= read -r -d "" e && IFS= read -r -d "" p; do [[ $p =~ $e ]]; echo $?; done 2>/dev/null`)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	cmd.Stdin = &in
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	answers := strings.Fields(string(out))
	if len(answers) != len(asked) {
		t.Fatalf("%d answers to %d questions", len(answers), len(asked))
	}
	count := map[string]int{}
	for i, q := range asked {
		want := answers[i]
		got := "2"
		if e, err := compile(q.expr); err == nil && e.match(q.path) {
			got = "0"
		} else if err == nil {
			got = "1"
		}
		count[want]++
		if got != want {
			t.Errorf("%q on %q: %s, the C library says %s", q.expr, q.path, got, want)
		}
	}
	if count["0"] < 300 || count["1"] < 300 || count["2"] < 300 {
		t.Errorf("a lopsided sample: %v", count)
	}
}

func FuzzCompile(f *testing.F) {
	for _, s := range []string{"", "^a[b-d]*$", `\w{2,3}|(x)`, "[[:alpha:]", "a{1000}{1000}", "\xff[^\xfe]"} {
		f.Add(s, "a\xff/b")
	}
	f.Fuzz(func(t *testing.T, expr, path string) {
		if len(expr) > MaxLine {
			return
		}
		e, err := compile(expr)
		if err != nil {
			return
		}
		if e.match(path) {
			for i := range len(path) + 1 {
				if !e.couldMatch(path[:i]) {
					t.Errorf("%q matches %q, but could not begin with %q", expr, path, path[:i])
				}
			}
		}
	})
}
