package classic

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"testing"
)

// FuzzSocket asks a program that has ended, so that no command is carried out.
func FuzzSocket(f *testing.F) {
	f.Add([]byte(`{"command":"set","key":"label","value":"x"}` + "\n{\n"))
	ended, end := context.WithCancel(f.Context())
	end()
	f.Fuzz(func(t *testing.T, asked []byte) {
		var out bytes.Buffer
		new(Program).answer(ended, struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(asked), &out})
		for line := range bytes.Lines(out.Bytes()) {
			var r reply
			if err := json.Unmarshal(line, &r); err != nil || r.OK || r.Error == "" {
				t.Errorf("answered %s: %v", line, err)
			}
		}
	})
}
