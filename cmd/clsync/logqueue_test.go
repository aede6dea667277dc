package main

import (
	"bufio"
	"io"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestLogThatIsNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		q := newLogQueue(w)
		defer close(q.lines)
		log, began := newLog(q, "text", slog.LevelInfo, true).With("tree", "www"), time.Now()
		for range 1 + maxLogLines + 3 {
			log.Info("early")
		}
		if waited := time.Since(began); waited != logWait {
			t.Errorf("logging has waited for %v", waited)
		}
		lines := bufio.NewScanner(r)
		for range 1 + maxLogLines {
			lines.Scan()
		}
		go func() {
			log.Info("late")
			log.Info("last")
		}()
		for _, want := range []string{`not be written" lines=3`, "late tree=www", "last tree=www"} {
			if lines.Scan(); !strings.HasSuffix(lines.Text(), want) || !strings.HasPrefix(lines.Text(), "<") {
				t.Errorf("%q, want %s", lines.Text(), want)
			}
		}
	})
}

type fullDisk struct {
	strings.Builder
	full bool
}

func (d *fullDisk) Write(b []byte) (int, error) {
	if d.full {
		return 0, syscall.ENOSPC
	}
	return d.Builder.Write(b)
}

func TestLogOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &fullDisk{full: true}
		q := newLogQueue(disk)
		defer close(q.lines)
		log := newLog(q, "text", slog.LevelInfo, true)
		log.Info("lost")
		log.Info("lost")
		disk.full = false
		if log.Info("kept"); !strings.Contains(disk.String(), "lines=2\n") {
			t.Error(disk.String())
		}
	})
}
