package verdict

import (
	"errors"
	"strings"
	"testing"
)

func FuzzAnswer(f *testing.F) {
	for _, seed := range []string{"a\n", `{"winner":"b","keep_both":true,"note":"x\ny"}`, `{"defer":30}`, `{"hold":true}`} {
		f.Add([]byte(seed))
	}
	facts := split(side("a", edit("x", 1)), side("b", edit("x", 2)))
	f.Fuzz(func(t *testing.T, output []byte) {
		if a, err := Parse(output, facts); err != nil && !errors.Is(err, ErrAnswer) || strings.ContainsAny(a.Reason, "\n\x1b") {
			t.Errorf("%+v, %v", a, err)
		}
	})
}
