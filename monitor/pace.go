package monitor

import "time"

// A batch of changes costs its reader little more than a single change. So while changes keep coming,
// hints are gathered for Config.Gather. A few changes, or a short burst of them, are never delayed.
const (
	paceRate  = 40 * time.Millisecond // changes that are this far apart on average are no stream
	paceBurst = 16                    // how many may come faster
	oneChange = 2 * time.Millisecond  // events this close together count as one change
)

// A pace tells whether changes come in a stream. It is a leaky bucket.
type pace struct {
	last     time.Time     // of the last change
	level    time.Duration // paceRate for each change, less the time that has passed
	gathered int           // changes since begin
}

// note counts an event.
func (p *pace) note(now time.Time) {
	since := now.Sub(p.last)
	if since < oneChange {
		return
	}
	p.level = min(max(0, p.level-since)+paceRate, 2*paceBurst*paceRate)
	p.last = now
	p.gathered++
}

// begin reports whether hints are to be gathered now.
func (p *pace) begin() bool {
	p.gathered = 0
	return p.level > paceBurst*paceRate
}

// end follows the gathering. If that gained nothing, the stream is over, or its writer waits for each
// change to arrive elsewhere and would only be slowed down.
func (p *pace) end() {
	if p.gathered == 0 {
		p.level = 0
	}
}
