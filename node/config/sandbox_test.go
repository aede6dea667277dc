package config

import (
	"strings"
	"testing"
)

func TestSandboxed(t *testing.T) {
	for path, want := range map[string]string{
		"/usr/local/app": "ReadWritePaths=/usr/local/app", "/tmp/x": "PrivateTmp=no", "/srv/www": "", "/usrx": "", "/var/tmpx": "",
	} {
		if got := Sandboxed(path); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %s", path, got)
		}
	}
}
