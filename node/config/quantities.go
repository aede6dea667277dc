package config

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A Duration is written "250ms", "10s", "1h30m" or "30d". As systemd does, it is read
// with blanks, and with longer names of the units: "5 min", "2 weeks".
type Duration time.Duration

func (d Duration) String() string {
	s := time.Duration(d).String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// durations maps the names of time units to their lengths. "M" is refused: other programs take it for a month.
var durations = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "msec": time.Millisecond,
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day, "w": week, "week": week, "weeks": week,
}

// ParseDuration reads numbers, each with its unit, and adds them up.
func ParseDuration(text string) (Duration, error) {
	bad := fmt.Errorf(`want a duration such as "250ms", "10s", "5m", "1h30m" or "30d", not %q`, text)
	sum, rest := 0.0, strings.TrimSpace(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return Duration(d), nil
	}
	if rest == "" {
		return 0, bad
	}
	for rest != "" {
		number, after := leading(rest, "0123456789.")
		name, next := leading(strings.TrimLeft(after, " "), "abcdefghijklmnopqrstuvwxyzµμ")
		unit, known := durations[name]
		n, err := strconv.ParseFloat(number, 64)
		if err != nil || !known {
			return 0, bad
		}
		sum += n * float64(unit)
		rest = strings.TrimLeft(next, " ")
	}
	if sum >= 1<<62 {
		return 0, fmt.Errorf("%q is too long a duration", text)
	}
	return Duration(sum), nil
}

// leading splits s after its longest prefix made of the characters in of.
func leading(s, of string) (head, rest string) {
	rest = strings.TrimLeft(s, of)
	return s[:len(s)-len(rest)], rest
}

// A Size is a number of bytes, written "512", "64KiB", "128MiB" or "1.5GB". A letter
// alone counts by 1024, as rsync, df and systemd have it: "10G".
type Size int64

// sizes are the units, the longest names first.
var sizes = []struct {
	name string
	size int64
}{
	{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10},
	{"TB", 1e12}, {"GB", 1e9}, {"MB", 1e6}, {"KB", 1e3},
	{"bytes", 1}, {"byte", 1}, {"B", 1},
	{"T", 1 << 40}, {"G", 1 << 30}, {"M", 1 << 20}, {"K", 1 << 10},
}

func (s Size) String() string {
	for _, u := range sizes[:4] {
		if s != 0 && int64(s)%u.size == 0 {
			return fmt.Sprintf("%d%s", int64(s)/u.size, u.name)
		}
	}
	return strconv.FormatInt(int64(s), 10)
}

// ParseSize reads a number of bytes with its unit, in capitals or not.
func ParseSize(text string) (Size, error) {
	bad := fmt.Errorf(`want a size such as "512KiB", "128MiB" or "1.5GB", not %q`, text)
	number, name := leading(strings.TrimSpace(text), "0123456789.")
	size := int64(0)
	if name = strings.TrimSpace(name); name == "" {
		size = 1
	}
	for _, u := range sizes {
		if strings.EqualFold(name, u.name) {
			size = u.size
		}
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || size == 0 {
		return 0, bad
	}
	if f *= float64(size); f >= 1<<62 {
		return 0, fmt.Errorf("%q is too large a size", text)
	}
	return Size(f), nil
}
