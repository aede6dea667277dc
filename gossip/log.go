package gossip

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"net/netip"
	"regexp"
	"sync"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

const (
	sayAgain  = 10 * time.Minute // until a recurring line is logged again
	maxCauses = 256
)

// A bridge turns memberlist's log lines into slog records, with advice where there is any. Strangers can
// make memberlist complain once per packet, so each cause is rate-limited and [ERR] is only a warning.
type bridge struct {
	log      *slog.Logger
	name     func(signature.NodeID) string     // of a member; empty: unknown
	stranger func(at netip.Addr, other string) // called for hosts whose gossip memberlist rejects

	mu     sync.Mutex
	causes map[string]*cause
}

type cause struct {
	at    time.Time
	quiet int // lines suppressed since then
}

func newBridge(l *slog.Logger, name func(signature.NodeID) string, stranger func(netip.Addr, string)) *log.Logger {
	return log.New(&bridge{log: l, name: name, stranger: stranger, causes: map[string]*cause{}}, "", 0)
}

var levels = []struct {
	prefix string
	level  slog.Level
}{
	{"[DEBUG] ", slog.LevelDebug},
	{"[INFO] ", slog.LevelInfo},
	{"[WARN] ", slog.LevelWarn},
	{"[ERR] ", slog.LevelWarn},
	{"[ERROR] ", slog.LevelWarn},
}

// afterRestart is what memberlist warns of when the others still remember a node's last run.
var afterRestart = regexp.MustCompile(`^Refuting (an alive|a dead) message`)

func parseLine(b []byte) (slog.Level, string) {
	b = bytes.TrimSpace(b)
	for _, l := range levels {
		if rest, ok := bytes.CutPrefix(b, []byte(l.prefix)); ok {
			rest, _ = bytes.CutPrefix(rest, []byte("memberlist: "))
			if afterRestart.Match(rest) {
				return slog.LevelInfo, string(rest)
			}
			return l.level, string(rest)
		}
	}
	return slog.LevelWarn, string(b)
}

var (
	nodeIDs  = regexp.MustCompile(`[0-9a-f]{32}`)
	ports    = regexp.MustCompile(`:\d+\b`) // new with every connection
	udpFails = regexp.MustCompile(`^Was able to connect to (.+) over TCP but UDP probes failed`)
)

// translate returns the message for a line and its attributes.
func (br *bridge) translate(said string) (string, slog.Attr) {
	if at, cluster, ok := readStranger(said); ok {
		br.stranger(at, cluster)
		if cluster == "" {
			return "a host gossips with another cluster key; give both the same key file", slog.String("addr", at.String())
		}
		return "a host of another cluster gossips to this one; the name of the cluster must be the same on all nodes",
			slog.Group("", slog.String("addr", at.String()), slog.String("cluster", cluster))
	}
	said = nodeIDs.ReplaceAllStringFunc(said, func(s string) string {
		if id, err := signature.ParseNodeID(s); err == nil {
			if name := br.name(id); name != "" {
				return name
			}
		}
		return s
	})
	if m := udpFails.FindStringSubmatch(said); m != nil {
		return "UDP does not get through to a node, TCP does; open its gossip port for both", slog.String("peer", m[1])
	}
	return "memberlist", slog.String("said", said)
}

// first tells whether to log a line now, and how many like it were suppressed before.
func (br *bridge) first(line string) (quiet int, ok bool) {
	br.mu.Lock()
	defer br.mu.Unlock()
	now := clock.Now()
	c := br.causes[line]
	if c == nil && len(br.causes) >= maxCauses {
		for l, c := range br.causes {
			if now.Sub(c.at) >= sayAgain {
				delete(br.causes, l)
			}
		}
		if len(br.causes) >= maxCauses {
			line = "" // all further causes share one entry
			c = br.causes[line]
		}
	}
	if c == nil {
		br.causes[line] = &cause{at: now}
		return 0, true
	}
	if now.Sub(c.at) < sayAgain {
		c.quiet++
		return 0, false
	}
	quiet = c.quiet
	*c = cause{at: now}
	return quiet, true
}

func (br *bridge) Write(b []byte) (int, error) {
	ctx := context.Background()
	level, said := parseLine(b)
	if level < slog.LevelInfo && !br.log.Enabled(ctx, level) {
		return len(b), nil
	}
	msg, about := br.translate(said)
	if !br.log.Enabled(ctx, level) {
		return len(b), nil // translate has reported a stranger all the same
	}
	quiet := 0
	if level >= slog.LevelInfo {
		var ok bool
		if quiet, ok = br.first(msg + ports.ReplaceAllString(about.String(), "")); !ok {
			return len(b), nil
		}
	}
	attrs := []slog.Attr{about}
	if quiet > 0 {
		attrs = append(attrs, slog.Int("suppressed", quiet))
	}
	br.log.LogAttrs(ctx, level, msg, attrs...)
	return len(b), nil
}
