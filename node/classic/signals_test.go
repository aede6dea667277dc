package classic

import (
	"reflect"
	"testing"
)

// A custom signal's block changes the options that can change; the others are named and stay.
func TestKeep(t *testing.T) {
	before := Config{Mode: RsyncDirect, Handler: "rsync", Watch: "/a", Background: true, Output: Syslog}
	now := Config{Mode: Simple, Handler: "echo", Args: []string{"x"}, Watch: "/a", Output: Stderr, Debug: 5, Retries: 3}
	keys := before.keepFixed(&now)
	if want := []string{"mode", "background", "output"}; !reflect.DeepEqual(keys, want) {
		t.Errorf("kept %q", keys)
	}
	want := before
	want.Debug, want.Retries = 5, 3
	if !reflect.DeepEqual(now, want) {
		t.Errorf("it is %+v", now)
	}
}

// The status file's temporary names are ignored; the file itself is synced.
func TestOwnStatus(t *testing.T) {
	dir := t.TempDir()
	p := &Program{}
	o := p.own(&Config{Watch: dir, StatusFile: dir + "/st"})
	for path, want := range map[string]bool{".st3504001279": true, "st": false, ".st": false, ".st1x": false, "d/.st1": false} {
		if o.has(path) != want {
			t.Errorf("own.has(%q) = %v", path, !want)
		}
	}
	if o.none() || len(o.patterns()) != 1 {
		t.Errorf("rsync leaves out %q", o.patterns())
	}
}
