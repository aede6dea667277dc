package control

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
)

func FuzzEscape(f *testing.F) {
	f.Add("a\n\xff\"\\x")
	f.Fuzz(func(t *testing.T, name string) {
		_, _ = Unescape(name) // anything but a panic
		if back, err := Unescape(Printable(Escape(name))); back != name || err != nil {
			t.Errorf("came back as %q, %v", back, err)
		}
	})
}

func FuzzRequest(f *testing.F) {
	f.Add(`{"tree":"t","unit":"c\\n1"}`)
	f.Fuzz(func(t *testing.T, body string) {
		if _, err := decodeUnit(httptest.NewRequest("POST", "/", strings.NewReader(body))); err != nil && !errors.Is(err, errBadRequest) {
			t.Errorf("not refused as a bad request: %v", err)
		}
	})
}
