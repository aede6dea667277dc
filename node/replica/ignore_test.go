package replica

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/rules"
)

// A pattern may depend on whether a path is a folder, which no hint tells.
func TestPatternsForFolders(t *testing.T) {
	folder, link := signature.Signature{Type: signature.Folder}, signature.Signature{Type: signature.Symlink, Target: "x"}
	type disk map[signature.Path]signature.Signature
	for _, tt := range []struct {
		name         string
		ignore, only []string
		disks        []disk // one after the other
		want         []signature.Path
	}{
		{"an ignored folder", []string{"cache/"}, nil, []disk{{"cache": folder, "cache/x": link, "a": link}}, []signature.Path{"a"}},
		{"a link of that name", []string{"cache/"}, nil, []disk{{"cache": link}}, []signature.Path{"cache"}},
		{"the folder in place of the link", []string{"cache/"}, nil, []disk{{"cache": link}, {"cache": folder}}, nil},
		{"the link in place of the folder", []string{"cache/"}, nil, []disk{{"cache": folder}, {"cache": link}}, []signature.Path{"cache"}},
		{"folders that lead to what is wanted", nil, []string{"etc/ssh/*.conf"},
			[]disk{{"etc": folder, "etc/ssh": folder, "etc/ssh/a.conf": link, "etc/ssh/b": link, "other": folder}}, []signature.Path{"etc", "etc/ssh", "etc/ssh/a.conf"}},
		{"one of these made again", nil, []string{"etc/ssh/*.conf"},
			[]disk{{"etc": folder}, {}, {"etc": folder, "etc/ssh": folder}}, []signature.Path{"etc", "etc/ssh"}},
		{"a link in its place", nil, []string{"etc/*.conf"}, []disk{{"etc": folder, "etc/a.conf": link}, {"etc": link}}, nil},
		{"a wanted folder", nil, []string{"etc/"}, []disk{{"etc": folder, "etc/a": link}}, []signature.Path{"etc", "etc/a"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, err := rules.Compile(tt.ignore, tt.only)
			if err != nil {
				t.Fatal(err)
			}
			ix, now := index.NewMemory(), time.Unix(1e9, 0)
			c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Ignored: r.Ignored}, ix, Start{})
			touched := map[signature.Path]signature.Signature{}
			for life, d := range tt.disks {
				maps.Copy(touched, d)
				look := func(p signature.Path) signature.Inspection {
					if sig, ok := d[p]; ok {
						return signature.Inspection{Path: p, Sig: sig, Stat: signature.Stat{Ino: uint64(len(p) + life<<10), CTime: 1, Inspected: int64(time.Hour)}}
					}
					return signature.Inspection{Path: p, Sig: signature.Signature{Type: signature.Absent}}
				}
				next := []Event{Hinted{Paths: slices.Collect(maps.Keys(touched))}}
				for range 50 {
					fx := c.Step(now, next[0])
					if len(fx.Scans) > 0 { // the hints have named all
						next = append(next, ScanDone{Path: fx.Scans[0]})
					}
					if len(fx.Inspect) > 0 {
						var ev Inspected
						for _, task := range fx.Inspect {
							ev.Results = append(ev.Results, InspectResult{Task: task, Found: look(task.Path)})
						}
						next = append(next, ev)
					}
					if next = next[1:]; len(next) == 0 {
						next = append(next, Tick{})
					}
					now = now.Add(time.Second)
				}
			}
			var got []signature.Path
			ix.Ascend("", func(r signature.Record) bool {
				if isLive(r) {
					got = append(got, r.Path)
				}
				return true
			})
			if !slices.Equal(got, tt.want) {
				t.Errorf("listed are %q, want %q", got, tt.want)
			}
			if s := c.State(); s.Dirty+s.Inspecting+s.Vanished > 0 || len(c.Stuck()) > 0 {
				t.Errorf("not at rest: %+v, %+v", s, c.Stuck())
			}
		})
	}
}

// An ignored path is each node's own. Removing it meanwhile is no deletion: it is merged as at the
// first start.
func TestNoLongerIgnored_I2(t *testing.T) {
	link := signature.Signature{Type: signature.Symlink, Target: "x"}
	for _, restart := range []bool{false, true} {
		ignored, now := false, time.Unix(1e9, 0)
		cfg := Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Ignored: func(signature.Path, bool) bool { return ignored }}
		ix, disk := index.NewMemory(), map[signature.Path]signature.Signature{}
		c := New(cfg, ix, Start{})
		look := func(p signature.Path) signature.Inspection {
			if sig, ok := disk[p]; ok {
				return signature.Inspection{Path: p, Sig: sig, Stat: signature.Stat{Ino: uint64(len(p)), CTime: 1, Inspected: int64(time.Hour)}}
			}
			return signature.Inspection{Path: p, Sig: signature.Signature{Type: signature.Absent}}
		}
		run := func(next ...Event) {
			for range 30 {
				now = now.Add(time.Second)
				fx := c.Step(now, next[0])
				if len(fx.Scans) > 0 {
					next = append(next, Hinted{Paths: []signature.Path{"gone", "stays"}}, ScanDone{})
				}
				var seen Inspected
				for _, task := range fx.Inspect {
					seen.Results = append(seen.Results, InspectResult{Task: task, Found: look(task.Path)})
				}
				var done Applied
				for _, task := range fx.Apply {
					r := ApplyResult{Task: task, Outcome: Changed}
					if there := look(task.Path).Sig; there.Exists() == task.Expect.Exists() {
						r.Outcome, disk[task.Path] = Done, task.Target
					}
					r.Found = look(task.Path)
					done.Results = append(done.Results, r)
				}
				if next = append(next[1:], seen); len(fx.Apply) > 0 {
					next = append(next, done)
				}
			}
		}
		change := func(to bool) {
			if ignored = to; restart {
				c = New(cfg, ix, Start{Seq: c.Seq(), Known: c.Known()})
				run(Hinted{Paths: []signature.Path{"gone", "stays"}})
			} else {
				run(Rules{})
			}
		}
		run(PeerUp{ID: other.Node}, changesetOf(2, map[signature.Path]signature.Version{"gone": othersVersion(1, link), "stays": othersVersion(2, link)}))
		if len(disk) != 2 {
			t.Fatalf("there are %v", disk)
		}
		change(true)
		delete(disk, "gone")
		change(false)
		if c.Seq() != 0 || len(disk) != 2 || c.State().Pending > 0 {
			t.Errorf("restart %t: %d versions were made, there are %v, %+v", restart, c.Seq(), disk, c.State())
		}
	}
}

// ignoring are the rules that ignore these paths.
func ignoring(paths ...signature.Path) Rules {
	return Rules{Ignored: func(p signature.Path, _ bool) bool { return slices.Contains(paths, p) }}
}

// An ignored name may have become anything. A link to it would fail for ever, since it is never inspected.
func TestNoLinkToAnIgnoredName_I1(t *testing.T) {
	for _, crowd := range []int{defaultCrowd, 2} {
		for ignored, other := range map[signature.Path]signature.Path{"a": "b", "b": "a"} {
			b, group := linkedPair(t)
			b.cfg.Crowd = crowd
			b.step(ignoring(ignored))
			b.receive(3, map[signature.Path]signature.Version{"c": grouped(3, file("one", 0o644), group)})
			b.wait(time.Second)
			if len(b.apply) != 1 || b.apply[0].Source != FromLink || b.apply[0].Name != other {
				t.Errorf("%s is ignored, crowds from %d: %+v", ignored, crowd, b.apply)
			}
		}
	}
}

// No inspection ends the journal entry of an ignored path, and other names of its inode and renames would wait for that.
func TestIgnoredAfterAnInterruptedApply_I1(t *testing.T) {
	b := newBench(t)
	b.receive(1, map[signature.Path]signature.Version{"a": othersVersion(1, folder())})
	b.wait(time.Second)
	if len(b.ledger) != 1 {
		t.Fatalf("the journal has %v", b.ledger)
	}
	b.Core = New(Config{Self: b.cfg.Self, Ignored: ignoring("a").Ignored}, b.ix, Start{Known: b.Known(), Journal: slices.Collect(maps.Values(b.ledger))})
	b.wait(time.Second)
	if len(b.ledger) > 0 || b.echo.unresolved("a") {
		t.Errorf("the journal still has %v", b.ledger)
	}
}

// A file that was made beside the holder is sent by the next holder, also if it was ignored when the lease came.
func TestLocalChangeIsNoLongerIgnored_I1(t *testing.T) {
	b := leasedBench(t)
	b.put("c1", folder(), 1, 2)
	b.receive(1, map[signature.Path]signature.Version{"c1": othersVersion(1, folder())})
	b.wait(time.Second)
	b.did(Done)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.put("c1/new", file("new", 0o644), 2, 1)
	b.step(Hinted{Paths: []signature.Path{"c1/new"}})
	b.wait(2 * time.Second)
	b.step(ignoring("c1/new"))
	b.step(TermBegun{Unit: "c1", Epoch: 2})
	b.wait(2 * time.Second)
	b.made(0, "while it is ignored")
	b.step(ignoring())
	b.step(Hinted{Paths: []signature.Path{"c1/new"}})
	b.wait(2 * time.Second)
	b.made(1, "once the pattern is taken back")
}

// An apply that ends after its path was ignored leaves a path like those that were there before.
func TestIgnoredWhileItIsApplied_I2(t *testing.T) {
	b := newBench(t)
	b.receive(1, map[signature.Path]signature.Version{"a": othersVersion(1, folder())})
	b.wait(time.Second)
	b.step(ignoring("a"))
	b.put("a", folder(), 1, 2)
	b.did(Done)
	delete(b.disk, "a")
	b.step(ignoring())
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.wait(time.Minute)
	b.made(0, "of a removal while it was ignored")
}

// A peer without the pattern replaces a file by a folder. The file must not stay, as if it were ignored.
func TestIgnoredFolderReplacesAFile_I1(t *testing.T) {
	b, _ := linkedPair(t)
	b.step(Rules{Ignored: func(p signature.Path, folder bool) bool { return p == "b" && folder }})
	b.receive(3, map[signature.Path]signature.Version{"b": othersVersion(3, folder())})
	b.wait(time.Second)
	if len(b.apply) != 1 || b.apply[0].Target.Type != signature.Folder {
		t.Errorf("applies %+v", b.apply)
	}
}
