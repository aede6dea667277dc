package node

import (
	"testing"
)

func FuzzLeases(f *testing.F) {
	f.Add([]byte(`{"version":1,"grants":[{"tree":"t","unit":"YzE=","epoch":3,"holder":"7936ba2eb687ee21b4e7e6391277f161"}],"held":[{"tree":"t"}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, held, err := parseLeases(b); (err == nil) != (m.Grants != nil && held != nil) {
			t.Errorf("read in part: %v, %v, %v", m, held, err)
		}
	})
}
