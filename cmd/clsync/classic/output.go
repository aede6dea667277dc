package classic

import (
	"bytes"
	"log/slog"
	"log/syslog"
	"os"
	"sync"
)

// A logWriter sends log lines, which begin with their priority, to a file or to syslog. It may be used
// from several goroutines.
type logWriter struct {
	mu      sync.Mutex
	file    *os.File
	journal bool           // file is systemd's journal, which reads the priorities
	system  *syslog.Writer // instead of file, if there is one
}

func (s *logWriter) toSyslog() error {
	w, err := syslog.New(syslog.LOG_DAEMON|syslog.LOG_INFO, "clsync")
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.system = w
	return nil
}

// Write takes one line.
func (s *logWriter) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	priority, text := byte('6'), line
	if len(line) > 3 && line[0] == '<' && line[2] == '>' {
		priority, text = line[1], line[3:]
	}
	var err error
	switch {
	case s.system == nil && s.journal:
		_, err = s.file.Write(line)
	case s.system == nil:
		_, err = s.file.Write(text)
	case priority == '3':
		err = s.system.Err(string(text))
	case priority == '4':
		err = s.system.Warning(string(text))
	case priority == '7':
		err = s.system.Debug(string(text))
	default:
		err = s.system.Info(string(text))
	}
	return len(line), err
}

// A lineLogger logs a handler's output line by line, for when nobody would see it otherwise.
type lineLogger struct {
	log *slog.Logger

	mu   sync.Mutex
	rest []byte // of a line that has not ended
}

// maxLine is where a handler's line that does not end is cut.
const maxLine = 8 << 10

func (l *lineLogger) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rest = append(l.rest, b...)
	for {
		i := bytes.IndexByte(l.rest, '\n')
		if i < 0 && len(l.rest) > maxLine {
			i = maxLine
		}
		if i < 0 {
			return len(b), nil
		}
		if i > 0 {
			l.log.Info("handler", "says", string(l.rest[:i]))
		}
		l.rest = append(l.rest[:0], l.rest[min(i+1, len(l.rest)):]...)
	}
}
