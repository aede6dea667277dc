package disk

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

func TestWriterOf(t *testing.T) {
	file := filepath.Join(t.TempDir(), "app.log")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	reader := exec.Command("sleep", "1000")
	reader.Stdin = f // read only
	w, err := os.OpenFile(file, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	writer := exec.Command("sleep", "1000")
	writer.Stdout = w
	for _, c := range []*exec.Cmd{reader, writer} {
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Process.Kill(); _ = c.Wait() }()
	}
	if got, want := WriterOf(file), "sleep ("+strconv.Itoa(writer.Process.Pid)+")"; got != want {
		t.Errorf("holder: %q, want %q", got, want)
	}
	if got := WriterOf(filepath.Join(filepath.Dir(file), "none")); got != "" {
		t.Errorf("a file that is not there is held by %s", got)
	}
}
