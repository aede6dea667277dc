package wire

import "time"

// maxMilliseconds is about 35 years: sums of such durations do not overflow.
const maxMilliseconds = 1 << 40

// Duration writes whole milliseconds. What is out of range is cut to it.
func (w *Writer) Duration(d time.Duration) {
	w.Uint(uint64(min(max(0, d.Milliseconds()), maxMilliseconds)))
}

// Duration reads what Writer.Duration writes.
func (r *Reader) Duration() time.Duration {
	return time.Duration(r.Uint(maxMilliseconds)) * time.Millisecond
}
