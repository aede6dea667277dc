package classic

import (
	"context"
	"log/slog"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/signature"
)

// What --debug adds level by level; the first is slog.LevelDebug.
const (
	detailPaths = slog.LevelDebug - 1 - iota // each path given to a handler
	detailFound                              // each change that was found
	detailHints                              // what the monitor says
	detailTurns                              // each turn of the loop
)

// Level is the least that is logged.
func (c *Config) Level() slog.Level {
	switch {
	case c.Quiet:
		return slog.LevelError + 1
	case c.Debug > 0:
		return slog.LevelDebug + 1 - slog.Level(min(c.Debug, 5))
	case c.Verbose == 1:
		return slog.LevelError
	case c.Verbose == 2:
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// detail logs one line for each element of all, if level is enabled.
func detail[T any](log *slog.Logger, level slog.Level, msg string, all []T, say func(T) []any) {
	ctx := context.Background()
	if !log.Enabled(ctx, level) {
		return
	}
	for _, one := range all {
		log.Log(ctx, level, msg, say(one)...)
	}
}

func changeAttrs(c handler.Change) []any {
	return []any{"path", signature.Quote(c.Path), "mask", c.Mask, "deep", c.Deep}
}

func foundAttrs(f found) []any { return append(changeAttrs(f.Change), "big", f.big) }

func hintAttrs(h monitor.Hint) []any {
	return []any{"path", signature.Quote(string(h.Path)), "deep", h.Deep, "overflow", h.Overflow}
}
