package point

import "time"

// maxPollPause is the longest that the end of a unit goes unnoticed.
const maxPollPause = 30 * time.Second

// A poll says when the hook running is asked again. Each question starts a program, and a container that
// shuts down writes files. So each pause is as long as the unit had been unchanged before it. Times are counted since boot.
type poll struct {
	asked   time.Duration
	changed time.Duration // when a change was last found in the unit
}

func (p poll) due() time.Duration { return p.asked + min(p.asked-p.changed, maxPollPause) }
