package monitor

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/signature"
)

// paced delivers what write hints, in virtual time. arrived has a value for each batch. It returns how
// late each hint was.
func paced(t *testing.T, gather time.Duration, write func(hint func(), arrived <-chan bool)) (batches int, late []time.Duration) {
	return pacedBy(t, gather, func(q *pending, arrived <-chan bool) {
		n := 0
		write(func() {
			n++
			q.add(stamped(n), 0)
		}, arrived)
	})
}

// stamped returns a path that tells when it was changed.
func stamped(n int) signature.Path { return signature.Path(fmt.Sprint(time.Now().UnixNano(), "-", n)) }

func pacedBy(t *testing.T, gather time.Duration, write func(q *pending, arrived <-chan bool)) (batches int, late []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		m := &Monitor{sink: newSink(Config{Pending: 1 << 10}), closed: make(chan struct{}), gather: gather}
		hints, done, arrived := make(chan []Hint), make(chan error, 1), make(chan bool, 1000)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			done <- m.deliver(ctx, cancel, hints, errorWhenDone(ctx))
			close(hints)
		}()
		go func() {
			write(m.sink.pending, arrived)
			time.Sleep(time.Second)
			cancel()
		}()
		for batch := range hints {
			batches++
			for _, h := range batch {
				var at int64
				if _, err := fmt.Sscanf(string(h.Path), "%d-", &at); err != nil {
					t.Error(err)
				}
				late = append(late, time.Since(time.Unix(0, at)))
			}
			arrived <- true
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return batches, late
}

func errorWhenDone(ctx context.Context) <-chan error {
	done := make(chan error, 1)
	context.AfterFunc(ctx, func() { done <- nil })
	return done
}

func TestOnlyAStreamIsGathered(t *testing.T) {
	const gather = 200 * time.Millisecond
	every := func(n int, pause time.Duration) func(func(), <-chan bool) {
		return func(hint func(), _ <-chan bool) {
			for range n {
				hint()
				time.Sleep(pause)
			}
		}
	}
	for _, tt := range []struct {
		name             string
		gather           time.Duration
		write            func(hint func(), arrived <-chan bool)
		hints            int
		batches, delayed int // at most
	}{
		{"20 a second", gather, every(200, 50*time.Millisecond), 200, 200, 0},
		{"a short burst", gather, every(paceBurst, 3*time.Millisecond), paceBurst, paceBurst, 0},
		{"50 a second", gather, every(500, 21*time.Millisecond), 500, 85, 500}, // no hint falls on the end of a gathering
		{"not asked for", 0, every(500, 20*time.Millisecond), 500, 500, 0},
		{"a writer that waits for each", gather, func(hint func(), arrived <-chan bool) {
			for range 170 {
				hint()
				<-arrived
				time.Sleep(3 * time.Millisecond)
			}
		}, 170, 170, 10},
	} {
		batches, late := paced(t, tt.gather, tt.write)
		delayed := 0
		for _, d := range late {
			if d > gather {
				t.Errorf("%s: a hint is %v late", tt.name, d)
			} else if d > 0 {
				delayed++
			}
		}
		if len(late) != tt.hints || batches > tt.batches || delayed > tt.delayed {
			t.Errorf("%s: %d hints in %d batches, %d of them delayed", tt.name, len(late), batches, delayed)
		}
	}
}

// The sleeps are in virtual time; see paced.
func TestBurstWaitsNoLongerThanItHasLasted(t *testing.T) {
	const pause = 2100 * time.Microsecond
	for _, changes := range []int{20, 40, 80} {
		_, late := paced(t, 200*time.Millisecond, func(hint func(), _ <-chan bool) {
			for range 2 { // the first burst must not count for the second
				for range changes {
					hint()
					time.Sleep(pause)
				}
				time.Sleep(2 * time.Second)
			}
		})
		if worst, lasted := slices.Max(late), time.Duration(changes)*pause; worst == 0 || worst > lasted {
			t.Errorf("in a burst of %v a hint is %v late", lasted, worst)
		}
	}
}

func TestChangeAfterAStreamGoesAtOnce(t *testing.T) {
	_, late := paced(t, 200*time.Millisecond, func(hint func(), _ <-chan bool) {
		for range 5000 {
			hint()
			time.Sleep(3 * time.Millisecond)
		}
		time.Sleep(time.Second)
		hint()
	})
	if d := late[len(late)-1]; d != 0 {
		t.Errorf("it is %v late", d)
	}
}

// heard plays a reader that rests, in virtual time. It returns how often that was woken, and how late the latest hint was.
func heard(t *testing.T, gather time.Duration, changes int, pause time.Duration) (woken int, latest time.Duration) {
	_, late := pacedBy(t, gather, func(q *pending, _ <-chan bool) {
		kernel := make(chan signature.Path, changes)
		go func() {
			defer close(kernel)
			for n := range changes {
				kernel <- stamped(n)
				time.Sleep(pause)
			}
		}()
		for p := range kernel {
			woken++
			for q.add(p, 0); len(kernel) > 0; {
				q.add(<-kernel, 0)
			}
			q.rest(time.Sleep)
		}
	})
	if len(late) != changes {
		t.Errorf("%d hints for %d changes", len(late), changes)
	}
	return woken, slices.Max(late)
}

func TestReaderRestsOnlyInAStream(t *testing.T) {
	const gather = 200 * time.Millisecond
	if woken, late := heard(t, gather, 2000, 7*time.Millisecond); woken > 400 || late > gather {
		t.Errorf("a stream woke it %d times, and a hint was %v late", woken, late)
	}
	if woken, late := heard(t, gather, 100, 50*time.Millisecond); woken != 100 || late > 0 {
		t.Errorf("100 single changes woke it %d times, and a hint was %v late", woken, late)
	}
}
