package sim

import (
	"fmt"
	"strings"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

func showDot(d signature.Dot) string {
	if d.IsZero() {
		return "-"
	}
	return fmt.Sprintf("%d.%d:%d", d.Actor.Node[0]-1, d.Actor.Incarnation, d.Seq)
}

func showSig(s signature.Signature) string {
	t := s.Type.String()
	if s.Exists() {
		t += fmt.Sprintf(" %o @%d", s.Mode, (s.MTime-epoch.UnixNano())/1e6)
	}
	if s.Type == signature.File {
		t += fmt.Sprintf(" #%x", s.Hash.Sum[:3])
	}
	if !s.Group.IsZero() {
		t += " group " + showDot(s.Group)
	}
	if s.FormerFolder.Set {
		t += fmt.Sprintf(" kept %o @%d", s.FormerFolder.Mode, (s.FormerFolder.MTime-epoch.UnixNano())/1e6)
	}
	return t + s.Target
}

func showVersion(v signature.Version) string {
	t := fmt.Sprintf("%s[%s ~%d]", showDot(v.Dot), showSig(v.Sig), (v.Stamp-epoch.UnixNano())/1e6)
	if v.Case != (signature.Case{}) {
		t += "!"
	}
	return t
}

var formNames = [...]string{"nothing", "plain", "implied", "local"}

func showRecord(r signature.Record) string {
	t := string(r.Path) + ": lists"
	for _, v := range r.Versions {
		t += " " + showVersion(v)
	}
	return fmt.Sprintf("%s; applied %s %s; on disk %s; ino %d links %d", t, showDot(r.Applied.Version.Dot), formNames[r.Applied.Form], showSig(r.OnDisk), r.Stat.Ino, r.Stat.Links)
}

func showVector(k signature.VersionVector) string {
	t := ""
	for _, a := range k.Actors() {
		t += " " + showDot(signature.Dot{Actor: a, Seq: k[a]})
	}
	return "(" + strings.TrimSpace(t) + ")"
}

// show says an event or effects in few words, to the last of them.
func show(x any) string {
	switch x := x.(type) {
	case replica.Hinted:
		return fmt.Sprintf("hinted %v deep %v", x.Paths, x.Deep)
	case replica.Scanned:
		t := fmt.Sprintf("scanned %q", x.Folder)
		for _, e := range x.Entries {
			t += " " + string(e.Path)
		}
		return t
	case replica.Inspected:
		t := "inspected"
		for _, l := range x.Results {
			what := showSig(l.Found.Sig)
			if l.Found.Unchanged {
				what = "unchanged"
			}
			if l.Found.Err != nil || l.Later > 0 {
				what = "not yet"
			}
			t += fmt.Sprintf("; %s %s ino %d", l.Task.Path, what, l.Found.Stat.Ino)
		}
		return t
	case replica.PeerUp:
		return fmt.Sprintf("up n%d %s %s", x.ID[0]-1, showVector(x.Known), showVector(x.Applied))
	case replica.PeerDown:
		return fmt.Sprintf("down n%d", x.ID[0]-1)
	case replica.HeadIn:
		return fmt.Sprintf("head n%d %s %s", x.ID[0]-1, showVector(x.Known), showVector(x.Applied))
	case replica.ChangesetIn:
		return fmt.Sprintf("changeset n%d %s", x.From[0]-1, showChangeset(x.Changeset))
	case replica.RenameIn:
		return fmt.Sprintf("rename n%d %s to %s", x.From[0]-1, x.Rename.From, x.Rename.To)
	case replica.RenameDone:
		return fmt.Sprintf("renamed %v", x.Renamed)
	case replica.Applied:
		t := "applied"
		for _, r := range x.Results {
			t += fmt.Sprintf("; %s %s shows %s kept %v", r.Task.Path, r.Outcome, showSig(r.Found.Sig), r.Kept)
		}
		return t
	case replica.Fetched:
		t := fmt.Sprintf("fetched %d", x.Batch)
		for _, it := range x.Items {
			t += fmt.Sprintf(" %s=%d", it.Path, it.Outcome)
		}
		return t
	case replica.Stored:
		t := "stored"
		for _, res := range x.Results {
			t += fmt.Sprintf(" %s %s %v", res.Task.Path, showVersion(res.Task.Version), res.OK)
		}
		return t
	case replica.Unreachable:
		t := "unreachable"
		for _, id := range x.IDs {
			t += fmt.Sprintf(" n%d", id[0]-1)
		}
		return t
	case replica.Decided:
		return fmt.Sprintf("decided %s for n%d: %s", x.Unit, int(x.Winner[0])-1, x.Why)
	case replica.Swapped:
		return fmt.Sprintf("swapped %s %v %v %v", x.Task.Unit, x.Done, x.NoContent, x.Err)
	case replica.Effects:
		return showEffects(x)
	}
	return fmt.Sprintf("%T", x)
}

func showChangeset(c signature.Changeset) string {
	t := showVector(c.Known)
	for _, l := range c.Paths {
		t += "; " + string(l.Path)
		for _, v := range l.Versions {
			t += " " + showVersion(v)
		}
	}
	for _, u := range c.Units {
		t += "; " + showUnit(u)
	}
	return t
}

func showUnit(u signature.UnitState) string {
	t := fmt.Sprintf("unit %s branch %s whole %v", u.Name, showDot(u.Branch), u.Whole)
	for _, m := range u.Divergences {
		t += fmt.Sprintf(" divergence %s from n%d announced %d term %d", showDot(signature.Dot{Actor: m.Actor, Seq: m.Seq}), m.Unreachable[0]-1, m.Announced, m.Epoch)
	}
	if u.Split.Round > 0 {
		t += fmt.Sprintf(" split %d found %s", u.Split.Round, showVector(u.Split.Found))
		for _, p := range u.Split.Parties {
			t += " by " + showDot(signature.Dot{Actor: p.Actor, Seq: p.Base})
		}
	}
	if v := u.Verdict; v.Round > 0 {
		t += fmt.Sprintf(" verdict %d %s for n%d branch %s term %d", v.Round, showDot(v.Dot), v.Winner[0]-1, showDot(v.Branch), v.Epoch)
	}
	return t
}

func showEffects(fx replica.Effects) string {
	var ts []string
	add := func(format string, args ...any) { ts = append(ts, fmt.Sprintf(format, args...)) }
	if len(fx.Cleared) > 0 {
		add("cleared %v", fx.Cleared)
	}
	if fx.Save {
		add("save")
	}
	for _, n := range fx.Notices {
		add("notice %d %s %s", n.Kind, n.Path, n.Text)
	}
	for _, c := range fx.Changesets {
		add("changeset to n%d %s", c.To[0]-1, showChangeset(c.Changeset))
	}
	for _, r := range fx.Renames {
		add("rename to n%d %s to %s from %s", r.To[0]-1, r.Rename.From, r.Rename.To, showDot(r.Rename.First))
	}
	for _, id := range fx.Refusals {
		add("refuse n%d", id[0]-1)
	}
	for _, id := range fx.Acks {
		add("ack n%d", id[0]-1)
	}
	if fx.Heads {
		add("heads")
	}
	for _, t := range fx.Decide {
		add("decide %s", t.Unit)
	}
	for _, t := range fx.Swap {
		w := ""
		for _, a := range t.Tasks {
			w += fmt.Sprintf(" %s %d %s", a.Path, a.Source, a.Name)
		}
		add("swap %s%s", t.Unit, w)
	}
	for _, l := range fx.Inspect {
		add("inspect %s final %v", l.Path, l.Final)
	}
	if len(fx.Scans) > 0 {
		add("scan %q", fx.Scans)
	}
	if len(fx.ExpressScans) > 0 {
		add("express scan %q", fx.ExpressScans)
	}
	for _, st := range fx.Store {
		add("store %s %s", st.Path, showVersion(st.Version))
	}
	for _, a := range fx.Apply {
		add("apply %s: %s (%s) for %s, source %d %s, keep %v", a.Path, showSig(a.Target), showDot(a.Version.Dot), showSig(a.Expect), a.Source, a.Name, a.Keep != nil)
	}
	for _, f := range fx.Fetch {
		add("fetch %d of n%d", f.Batch, f.From[0]-1)
		for _, it := range f.Items {
			add("%s %s #%x", it.Path, showDot(it.Dot), it.Hash.Sum[:3])
		}
	}
	if len(fx.Release) > 0 {
		add("release %v", fx.Release)
	}
	if !fx.Wake.IsZero() {
		add("wake %d", fx.Wake.Sub(epoch).Milliseconds())
	}
	return strings.Join(ts, "; ")
}
