package rules

import (
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"testing"
)

// TestListFindsTheLastMatch holds the lookup against trying every pattern.
func TestListFindsTheLastMatch(t *testing.T) {
	globs := strings.Fields("a b a.c .c * ** *.c *.b.c a*c a*.c *c ?.c [ab] *. a.*")
	names := strings.Fields("a b a.c b.c .c a.b.c ac a. c")
	random, matched := rand.New(rand.NewPCG(1, 2)), 0
	some := func(of []string) string {
		parts := make([]string, 1+random.IntN(3))
		for i := range parts {
			parts[i] = of[random.IntN(len(of))]
		}
		return strings.Join(parts, "/")
	}
	for range 2000 {
		texts := make([]string, 1+random.IntN(8))
		for i := range texts {
			texts[i] = []string{"", "", "/"}[random.IntN(3)] + some(globs) + []string{"", "", "/"}[random.IntN(3)]
		}
		r, err := Compile(texts, nil)
		if err != nil {
			t.Fatal(err)
		}
		for range 20 {
			p, dir := some(names), random.IntN(2) == 0
			var want *pattern
			for i := range r.ignore.patterns {
				if r.ignore.patterns[i].match(p, path.Base(p), dir) {
					want = &r.ignore.patterns[i]
					matched++
				}
			}
			var above [][]int
			for folder := range strings.SplitSeq(path.Dir(p), "/") {
				above = r.ignore.enter(above, folder)
			}
			if got := r.ignore.lastMatch(above, p, path.Base(p), dir); got != want {
				t.Fatalf("%q, %q (folder: %t): %+v, want %+v", texts, p, dir, got, want)
			}
		}
	}
	if matched < 10000 {
		t.Errorf("only %d matches were tried", matched)
	}
}

func BenchmarkManyPatterns(b *testing.B) {
	var texts []string
	for i := range 100 {
		texts = append(texts, fmt.Sprintf("*.e%d", i), fmt.Sprintf("**/cache%d/**", i), fmt.Sprintf("var/lib/x%d/*.[ab]", i))
	}
	r, err := Compile(texts, nil)
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		r.Ignored("var/lib/apt/lists/partial/a/b/some_long_file_name.list", false)
	}
}
