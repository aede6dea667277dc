package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

// stuckAfter is the age from which a waiting change or a busy file is a problem.
const stuckAfter = 10 * time.Minute

// problems reports the problems of one tree. Unless it is the only tree, advised commands name it,
// because units of different trees may have the same name.
func (t Tree) problems(now time.Time, only bool) (ps []string) {
	in := func(unit string) string {
		if unit = signature.ShellWord(unit); only {
			return unit
		}
		return unit + " --tree " + t.Name
	}
	say := func(format string, args ...any) { ps = append(ps, "Tree "+t.Name+" "+fmt.Sprintf(format, args...)) }
	if t.State == Stopped {
		say("is stopped%s. Nothing is deleted anywhere meanwhile. It goes on by itself as soon as that is mended",
			because(t.Reason))
	}
	if t.RsyncError != "" {
		say("sends no large files, since rsync does not start (%s). If rsync was removed or replaced, install it, and then: systemctl restart clsync", Escape(t.RsyncError))
	}
	if t.Braked > 0 {
		say("holds back %s made elsewhere, which would take too much of it; all else goes on. Look: clsync brake list %s. If they are meant: clsync brake release %s. If not, to have all back everywhere: clsync brake undo %s",
			count(int(t.Braked), "deletion"), t.Name, t.Name, t.Name)
	}
	if t.KeptLost > 0 {
		say("has lost %s kept from conflicts: somebody has deleted the folder .clsync with all that was in it. Other nodes may have kept them too, there: clsync conflicts list %s. This is reported for one day", count(int(t.KeptLost), "state"), t.Name)
	}
	for _, u := range t.BlockedUnits {
		unit := Escape(u.Path)
		if u.Reason == AwaitsCopy {
			say("does not refill unit %s: %s. To go on without one that is away, on a node that has a copy: clsync units claim %s", unit, u.Reason, in(u.Path))
			continue
		}
		if strings.Contains(u.Reason, "the winner's variant") { // there is nothing left to decide
			say("does not apply anything into unit %s: %s. It goes on by itself as soon as it can. Look: clsync units show %s", unit, u.Reason, in(u.Path))
			continue
		}
		say("does not apply anything into unit %s: %s. Look: clsync units show %s. To decide it: clsync units resolve %s --winner NODE. To lift an operator's hold: clsync units unhold %s",
			unit, u.Reason, in(u.Path), in(u.Path), in(u.Path))
	}
	if n := t.Unlisted.BlockedUnits; n > 0 {
		say("has %s into which nothing is applied. Look: clsync units list", count(int(n), "more unit"))
	}
	for _, b := range t.Behind {
		for _, p := range b.problems() {
			say("%s", p)
		}
	}
	for _, u := range t.Frozen {
		unit := Escape(u.Path)
		say("keeps unit %s frozen since a handover, until others answer. Look: clsync units show %s. What is waited for: %s", unit, in(u.Path), u.Reason)
	}
	for _, u := range t.Unleased {
		if now.Sub(u.Since) >= problemAfter {
			unit := Escape(u.Path)
			say("has had unit %s running here%s, and %s: another node may run it as well. Where it is to run: clsync units claim %s. End it everywhere else. The script that starts it must claim it first", unit, lasting(now, u.Since), u.Reason, in(u.Path))
		}
	}
	if n := t.Unlisted.Unleased; n > 0 {
		say("has %s running here without a lease. Look: clsync units list", count(int(n), "more unit"))
	}
	if t.IndexDamage != "" {
		say("had a damaged index (%s). It was rebuilt from the disk, and nothing was deleted. Check the disk that %s is on (dmesg, smartctl), then remove that file",
			t.IndexDamage, Escape(t.IndexAside))
	}
	if t.IndexGone {
		say("uses an index that was deleted or replaced in state_dir, so the next start will not find what it records. " +
			"Restart while the other nodes are up, so that it can learn from them: systemctl restart clsync")
	}
	if n := len(t.Joining); n > 0 {
		say("has lost its index and learns from the others before it sends anything: not heard yet %s. Start %s; if gone for good: clsync nodes remove; to go on without: clsync join --alone %s",
			Escape(strings.Join(t.Joining, ", ")), count(n, "node"), t.Name)
	}
	if n := Total(t.Blocked, t.Unlisted.Blocked); n > 0 {
		say("has %s that cannot land here, the first %s: %s. All else goes on; clsync retries", count(n, "path"), Escape(t.Blocked[0].Path), t.Blocked[0].Reason)
	}
	if n := Total(t.Missing, t.Unlisted.Missing); n > 0 {
		say("waits for %s whose content no connected node has, the first %s: %s. It is applied once a node that has it is back. If it is gone for good: clsync missing %s", count(n, "path"), Escape(t.Missing[0].Path), t.Missing[0].Reason, t.Name)
	}
	if n := Total(t.Unreadable, t.Unlisted.Unreadable); n > 0 {
		say("has %s that cannot be read, so that changes there are not sent, the first %s: %s", count(n, "path"), Escape(t.Unreadable[0].Path), t.Unreadable[0].Reason)
	}
	if n := Total(t.XattrsDropped, t.Unlisted.XattrsDropped); n > 0 {
		say("has %s whose attributes the file system of %s does not keep, the first %s. The others keep them; use ext4, xfs or btrfs here, or on ZFS set acltype=posix and xattr=sa", count(n, "path"), Escape(t.Path), Escape(t.XattrsDropped[0].Path))
	}
	if n := Total(t.Disputed, t.Unlisted.Disputed); n > 0 {
		say("has %s on which two nodes disagree although neither has newer data, the first %s: %s. A node was cloned or restored, or this is a bug: please report it", count(n, "path"), Escape(t.Disputed[0].Path), t.Disputed[0].Reason)
	}
	if n := Total(t.Rotten, t.Unlisted.Rotten); n > 0 {
		say("has %s whose content its disk has changed by itself or cannot read, the first %s. It goes to no other node. Check the disk (dmesg, smartctl). To restore it from a node that has it: clsync repair %s PATH. If it is right as it is (written through a mapping, or just before a power cut): touch it", count(n, "file"), Escape(t.Rotten[0].Path), t.Name)
	}
	if n := countStuck(now, t.Writing); n > 0 {
		say("waits for %s that some program here keeps writing, the first %s. What is changed is sent when that pauses", stuckText(n, t.Writing, t.Unlisted.Writing), Escape(t.Writing[0].Path))
	}
	if countStuck(now, t.Reading) > 0 {
		f := t.Reading[0]
		say("has been reading %s (%s)%s. Its change and those of files of such a size wait for that, and holes take as long as data. If it need not be replicated, add it to ignore and reload",
			Escape(f.Path), f.Reason, lasting(now, f.Since))
	}
	if n := countStuck(now, t.Open); n > 0 {
		say("has %s that cannot take what was changed elsewhere, the first %s: %s. The change is applied once the file is closed. Let each node write a file of its own", stuckText(n, t.Open, t.Unlisted.Open), Escape(t.Open[0].Path), t.Open[0].Reason)
	}
	for _, l := range t.Peers {
		if l.Connected && l.Braked > 0 {
			say("is not followed by node %s, which holds back %s. Look there: clsync brake list %s. If they are meant, there: clsync brake release %s. If not: clsync brake undo %s",
				Escape(l.Name), count(int(l.Braked), "deletion"), t.Name, t.Name, t.Name)
			continue // the brake explains the lag
		}
		if l.Connected && l.Seconds >= stuckAfter.Seconds() {
			say("is not keeping up on node %s: %s behind for %s. Look at clsync status there", Escape(l.Name), count(int(l.Records), "record"), durationText(time.Duration(l.Seconds*float64(time.Second))))
		}
	}
	return ps
}

// countStuck counts the paths that have waited for stuckAfter. It sorts all, the oldest first.
func countStuck(now time.Time, all []PathNote) (n int) {
	slices.SortStableFunc(all, func(a, b PathNote) int { return a.Since.Compare(b.Since) })
	for _, p := range all {
		if now.Sub(p.Since) >= stuckAfter {
			n++
		}
	}
	return n
}

// stuckText says that n paths of a list are stuck. The age of the unlisted ones is not known.
func stuckText(n int, listed []PathNote, unlisted int64) string {
	if n == len(listed) && unlisted > 0 {
		return "at least " + count(n, "path")
	}
	return count(n, "path")
}

// intervalWithoutPoints is the lag allowed to a unit that has no point interval.
const intervalWithoutPoints = 30 * time.Second

// problems reports a unit whose copies lag or are inconsistent. Each text continues "Tree NAME".
func (b Behind) problems() (ps []string) {
	say := func(format string, args ...any) { ps = append(ps, fmt.Sprintf(format, args...)) }
	unit, node, age := Escape(b.Unit), Escape(b.Node), secondsText(b.Seconds)
	late := b.Seconds > cmp.Or(b.IntervalSeconds, intervalWithoutPoints.Seconds())+problemAfter.Seconds()
	there := cmp.Or(b.Reason, "clsync status on "+node+" says why")
	switch {
	case b.Points == PointsInconsistent:
		say("has a copy of unit %s that is not consistent: changes are applied file by file, and a database may not start from it. That ends when a point is complete here%s", unit, because(b.Reason))
	case !late:
		for _, l := range b.LeftOut {
			say("has left node %s out of the last point of unit %s: %s", Escape(l.Node), unit, l.Reason)
		}
	case b.Points == PointsMade:
		say("has unit %s running here, and no other node has its last %s: %s", unit, age, cmp.Or(b.Reason, "a point is still on its way; the network or a disk is too slow for what it writes"))
	case b.Points == PointsFollowed:
		say("has a copy of unit %s that is %s behind: %s", unit, age, there)
	default:
		say("has a write in unit %s that has reached no other node for %s. A file that is written without pause travels with points, and the unit has none%s; see docs/points.md", unit, age, because(b.Reason))
	}
	return ps
}
