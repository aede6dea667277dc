package monitor

import "time"

// A batch of changes costs its reader little more than a single change. So while changes keep coming,
// hints are gathered, for Config.Gather at most. A few changes are never delayed, and a burst no longer than it has lasted.
const (
	paceRate  = 40 * time.Millisecond // changes that are this far apart on average are no stream
	paceBurst = 16                    // how many may come faster
	oneChange = 2 * time.Millisecond  // events this close together count as one change
	catchUp   = 10 * time.Millisecond // a reader that rests wakes so long before the gathering ends
)

// A pace tells whether changes come in a stream. It is a leaky bucket.
type pace struct {
	first    time.Time     // of the change that found the bucket empty
	last     time.Time     // of the last change
	level    time.Duration // paceRate for each change, less the time that has passed
	gathered int           // changes since begin
	until    time.Time     // when the gathering ends
}

// note counts an event.
func (p *pace) note(now time.Time) {
	since := now.Sub(p.last)
	if since < oneChange {
		return
	}
	if p.level <= since {
		p.first = now
	}
	p.level = min(max(0, p.level-since)+paceRate, 2*paceBurst*paceRate)
	p.last = now
	p.gathered++
}

// begin returns for how long hints are to be gathered from now on, which is 0 without a stream.
func (p *pace) begin(now time.Time, most time.Duration) time.Duration {
	if p.gathered = 0; p.level <= paceBurst*paceRate {
		return 0
	}
	d := min(most, now.Sub(p.first))
	p.until = now.Add(d)
	return d
}

// rest returns for how long events need not be read, because their hints would wait anyway. Each wakeup
// costs processor time. The first changes of a gathering are heard as they come, and tell the rate.
func (p *pace) rest(now time.Time) time.Duration {
	wake := p.until.Add(-catchUp)
	if p.gathered == 0 || !wake.After(now) {
		return 0
	}
	return wake.Sub(now)
}

// rested stops the bucket for the time of a rest: the events that are read now tell nothing of the rate.
func (p *pace) rested(now time.Time) { p.last = now }

// end follows the gathering. If that gained nothing, the stream is over, or its writer waits for each
// change to arrive elsewhere and would only be slowed down.
func (p *pace) end() {
	if p.gathered == 0 {
		p.level = 0
	}
}
