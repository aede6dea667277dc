package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/clsync/clsync/node/control"
)

// statusText formats the status with the problems and their remedies first. The problems' sentences
// come from the daemon: see node/control/problems*.go.
func statusText(s control.Status) string {
	width := columns()
	var b strings.Builder
	switch n := len(s.Problems); n {
	case 0:
		fmt.Fprintf(&b, "Node %s is well.\n", s.Node.Name)
	case 1:
		fmt.Fprintf(&b, "Node %s has 1 problem:\n", s.Node.Name)
	default:
		fmt.Fprintf(&b, "Node %s has %d problems:\n", s.Node.Name, n)
	}
	for _, p := range s.Problems {
		for i, line := range wrap(terminal(p)+".", width-4) {
			bullet := "    "
			if i == 0 {
				bullet = "\n  * "
			}
			fmt.Fprintf(&b, "%s%s\n", bullet, line)
		}
	}
	for _, n := range s.Notices {
		fmt.Fprintf(&b, "\n%s\n", strings.Join(wrap(terminal(n), width), "\n"))
	}
	if s.Node.Drained {
		b.WriteString("\nIt is drained and takes no unit, until: clsync drain --undo\n")
	}
	for _, t := range s.Trees {
		if m := t.FirstMerge; m != nil && m.OnlyHere+m.OnlyThere+m.Different+m.Equal > 0 {
			fmt.Fprintf(&b, "\nFirst merge of %s: %d only here, %d only there, %d different, %d equal.\n", t.Name, m.OnlyHere, m.OnlyThere, m.Different, m.Equal)
		}
	}
	if n := kept(s); n > 0 {
		fmt.Fprintf(&b, "\nKept from conflicts: %d. To see them: clsync conflicts list\n", n)
	}
	about := fmt.Sprintf("%s of cluster %s, clsync %s, up %s, listens on %s, rsync %s, jail %s",
		s.Node.Name, s.Node.Cluster, s.Node.Version, ago(time.Duration(s.Node.UptimeSeconds)*time.Second),
		s.Node.Listen, or(s.Node.Rsync, "none"), or(s.Node.Jail, "unknown"))
	fmt.Fprintf(&b, "\n%s\n", strings.Join(wrap(about, width), "\n"))
	if a := s.Node.About; a != nil && len(a.Keys) > 0 {
		fmt.Fprintf(&b, "Cluster key: uses %s", a.Keys[0])
		if len(a.Keys) > 1 {
			fmt.Fprintf(&b, ", accepts %s as well", strings.Join(a.Keys[1:], ", "))
		}
		b.WriteByte('\n')
	}
	if q := s.Quorum; q != nil {
		fmt.Fprintf(&b, "Voters: %d of %d here (%s), %d are a majority%s\n", len(q.Present), len(q.Voters), strings.Join(q.Present, ", "), q.Need, observerText(q))
		// Right after a start this is not yet among the problems, but the operator has to wait for it.
		if q.Problem != "" && !strings.Contains(strings.Join(s.Problems, "\n"), q.Problem) {
			fmt.Fprintf(&b, "This node %s\n", q.Problem)
		}
	}
	peerTable(&b, s)
	treeTable(&b, s)
	lagTable(&b, s)
	behindTable(&b, s)
	pathNotes(&b, s)
	return b.String()
}

func observerText(q *control.Quorum) string {
	if q.Observer {
		return "; this node is an observer"
	}
	return ""
}

func kept(s control.Status) (n int64) {
	for _, t := range s.Trees {
		n += t.Conflicts
	}
	return n
}

// table writes rows whose cells are divided by tabs.
func table(b *strings.Builder, head string, rows []string) {
	if len(rows) == 0 {
		return
	}
	b.WriteByte('\n')
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	for _, row := range append([]string{head}, rows...) {
		fmt.Fprintln(w, row) // into memory
	}
	if err := w.Flush(); err != nil {
		panic("write into memory: " + err.Error())
	}
}

func peerTable(b *strings.Builder, s control.Status) {
	var rows []string
	for _, p := range s.Peers {
		state := "NOT CONNECTED"
		if p.Connected {
			state = "connected"
		}
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s", p.Name, state, sinceText(s.Time, p.Since), p.Addr))
	}
	table(b, "PEER\tSTATE\tFOR\tADDRESS", rows)
}

func treeTable(b *strings.Builder, s control.Status) {
	var rows []string
	for _, t := range s.Trees {
		state := string(t.State)
		if t.State == control.Stopped {
			state = "STOPPED"
		}
		rows = append(rows, fmt.Sprintf("%s\t%s\t%d\t%s\t%d\t%d\t%d\t%s\t%s", t.Name, state, t.Files,
			amount(t.Pending, t.PendingBytes), control.Total(t.Blocked, t.Unlisted.Blocked), t.Busy, t.Queue, or(t.Backend, "-"), t.Path))
	}
	table(b, "TREE\tSTATE\tPATHS\tPENDING\tBLOCKED\tBUSY\tQUEUE\tMONITOR\tFOLDER", rows)
}

func lagTable(b *strings.Builder, s control.Status) {
	var rows []string
	for _, t := range s.Trees {
		for _, l := range t.Peers {
			behind := "nothing"
			if l.Records > 0 || l.Bytes > 0 {
				behind = fmt.Sprintf("%s for %s", amount(l.Records, l.Bytes), ago(time.Duration(l.Seconds*float64(time.Second))))
			}
			if l.AtLeast {
				behind = "at least " + behind
			}
			if !l.Connected {
				behind += ", not connected"
			}
			rows = append(rows, fmt.Sprintf("%s\t%s\t%s", t.Name, l.Name, behind))
		}
	}
	table(b, "TREE\tPEER\tLACKS", rows)
}

// maxPrinted is how many paths of a list are printed; --json has more.
const maxPrinted = 10

// pathNotes prints the paths that need attention, by tree and reason.
func pathNotes(b *strings.Builder, s control.Status) {
	for _, t := range s.Trees {
		for _, list := range []struct {
			what     string
			paths    []control.PathNote
			unlisted int64
		}{
			{"cannot be applied", t.Blocked, t.Unlisted.Blocked},
			{"no connected node has the content", t.Missing, t.Unlisted.Missing},
			{"changed elsewhere, and waits", t.Open, t.Unlisted.Open},
			{"cannot be read", t.Unreadable, t.Unlisted.Unreadable},
			{"being read", t.Reading, 0},
			{"changed here, kept and not sent", t.LocalPaths, t.Unlisted.LocalPaths},
			{"applied without some attributes", t.XattrsDropped, t.Unlisted.XattrsDropped},
			{"immutable or append-only here and not elsewhere", t.Flagged, t.Unlisted.Flagged},
			{"mounts and snapshots, which are not replicated", t.Mounts, t.Unlisted.Mounts},
			{"another node has other versions", t.Disputed, t.Unlisted.Disputed},
			{"content changed by the disk itself", t.Rotten, t.Unlisted.Rotten},
		} {
			if len(list.paths) == 0 {
				continue
			}
			fmt.Fprintf(b, "\nTree %s, %s:\n", t.Name, list.what)
			for i, p := range list.paths {
				if i == maxPrinted {
					fmt.Fprintf(b, "  and %d more; see: clsync status --json\n", control.Total(list.paths, list.unlisted)-maxPrinted)
					break
				}
				if p.Since.IsZero() {
					fmt.Fprintf(b, "  %s\n", p.Path)
					continue
				}
				fmt.Fprintf(b, "  %s: %s (for %s)\n", p.Path, p.Reason, sinceText(s.Time, p.Since))
			}
		}
		if t.BackendReason != "" {
			fmt.Fprintf(b, "\nTree %s is watched by %s: %s\n", t.Name, t.Backend, t.BackendReason)
		}
	}
}

func amount(n, bytes int64) string {
	if bytes == 0 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%d (%s)", n, bytesText(bytes))
}

func sinceText(now, t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return ago(max(0, now.Sub(t)))
}

func or(s, instead string) string {
	if s == "" {
		return instead
	}
	return s
}
