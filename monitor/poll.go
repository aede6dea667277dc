package monitor

import (
	"context"
	"time"
)

// poll is the backend without events: it hints the whole tree at every tick.
type poll struct {
	pace     time.Duration
	sink     *sink
	counters *counters
}

func openPoll(cfg Config, s *sink, c *counters) backend {
	c.unwatched.Store(1) // the whole tree
	return &poll{pace: cfg.PollUnwatched, sink: s, counters: c}
}

func (b *poll) run(ctx context.Context) error {
	tick := time.NewTicker(b.pace)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			b.sink.hint("", deep)
		}
	}
}

func (*poll) close() error { return nil }
