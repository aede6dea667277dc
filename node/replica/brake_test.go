package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// pullDuringABatch deletes 51 of 100 paths, and returns the result for the first two, which the core has not got yet.
func (f *follower) pullDuringABatch() Applied {
	f.make("a", 0, 100)
	f.wait(2 * time.Minute)
	f.slow = true
	f.remove("a", 0, 2)
	f.slow = false
	f.remove("a", 2, 51)
	f.wait(time.Second)
	f.want(100, 51)
	return f.underWay
}

func TestBrake_I6(t *testing.T) {
	tests := []struct {
		name string
		play func(f *follower)
	}{
		{"everything goes at once: held, and all else goes on", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 100)
			f.wait(2 * time.Minute)
			f.want(100, 100)
			f.receive(func(put func(string, string)) {
				for i := range 5 {
					put(fmt.Sprintf("b%03d", i), fmt.Sprintf("new %d", i))
				}
				put("a000", "made again")
			})
			f.want(105, 99)
			paths, by := f.core.BrakedPaths(2)
			if len(paths) != 2 || paths[0] != "a001" || by[f.peer.Node] != 99 {
				f.t.Errorf("listed are %q, %v", paths, by)
			}
			if applied := f.core.Applied(); applied[f.peer] != 101 {
				f.t.Errorf("landed is %v: deletions that are held back hold it up", applied)
			}
			f.step(Release{})
			f.want(6, 0)
		}},
		{"everything goes in many cuts: no more than a quarter of the rule lands", func(f *follower) {
			f.make("a", 0, 100)
			for i := 0; i < 100; i += 4 {
				f.remove("a", i, i+4)
				f.wait(250 * time.Millisecond)
			}
			if n := f.onDisk(); n < 85 || f.core.Braked().Paths != n {
				f.t.Errorf("%d paths are left, %+v", n, f.core.Braked())
			}
		}},
		{"half of it: followed", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 50)
			f.wait(3 * time.Second)
			f.want(50, 0)
		}},
		{"one more than half of it: held", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 51)
			f.wait(time.Minute)
			f.want(100, 51)
		}},
		{"two halves within a minute: the second is held", func(f *follower) {
			f.make("a", 0, 100)
			f.wait(2 * time.Minute)
			f.remove("a", 0, 50)
			f.wait(30 * time.Second)
			f.remove("a", 50, 100)
			f.wait(time.Minute)
			f.want(50, 50)
		}},
		{"a small tree: followed", func(f *follower) {
			f.make("a", 0, 10)
			f.remove("a", 0, 10)
			f.want(0, 0)
		}},
		{"a trickle: followed", func(f *follower) {
			f.make("a", 0, 100)
			for i := range 100 {
				f.remove("a", i, i+1)
				f.wait(10 * time.Second)
			}
			f.want(0, 0)
		}},
		{"more than the rule's paths in each minute, for many minutes: held at half, and all can be undone", func(f *follower) {
			f.make("a", 0, 400)
			f.wait(2 * time.Minute)
			f.removeSlowly("a", 0, 210, 4*time.Second)
			f.want(200, 10)
			if lost := f.core.RecentlyDeleted(); len(lost) != 200 {
				f.t.Errorf("%d can be undone", len(lost))
			}
		}},
		{"the same with a pause: followed, and nothing is spared for it afterwards", func(f *follower) {
			f.make("a", 0, 180)
			f.wait(2 * time.Minute)
			f.removeSlowly("a", 0, 60, 2*time.Second)
			if !f.core.MayUndo() {
				f.t.Error("what has landed may expire while the tree shrinks")
			}
			f.wait(70 * time.Second)
			if f.core.MayUndo() {
				f.t.Error("what has landed may not expire")
			}
			f.removeSlowly("a", 60, 110, 2*time.Second)
			f.want(70, 0)
		}},
		{"the same, and let go: later ones count from zero", func(f *follower) {
			f.make("a", 0, 100)
			f.wait(2 * time.Minute)
			f.removeSlowly("a", 0, 52, 3*time.Second)
			f.want(50, 2)
			f.step(Release{})
			f.remove("a", 52, 60)
			f.wait(10 * time.Second)
			f.want(40, 0)
		}},
		{"files are made here, and expire elsewhere minutes later: followed, also if they get fewer", func(f *follower) {
			f.user("a", 0, 250)
			f.wait(3 * time.Minute)
			made := 250
			for i := range 72 { // 60 go in each minute; at first as many come, and then 36
				f.remove("a", 5*i, 5*i+5)
				n := 5 - 2*(i/36)
				f.user("a", made, made+n)
				made += n
				f.wait(5 * time.Second)
				if i == 35 && f.core.MayUndo() {
					f.t.Error("what has landed may not expire, although the tree keeps its size")
				}
			}
			f.wait(10 * time.Second)
			f.want(178, 0)
		}},
		{"files that come and go: followed", func(f *follower) {
			f.make("a", 0, 20)
			for i := range 100 {
				f.make(fmt.Sprintf("tmp%d-", i), 0, 20)
				f.remove(fmt.Sprintf("tmp%d-", i), 0, 20)
				f.wait(time.Second)
			}
			f.want(20, 0)
		}},
		{"a spool that is filled here and emptied elsewhere: followed", func(f *follower) {
			f.make("a", 0, 20)
			for i := range 100 {
				f.user(fmt.Sprintf("tmp%d-", i), 0, 2)
				f.wait(time.Second)
				f.remove(fmt.Sprintf("tmp%d-", i), 0, 2)
			}
			f.wait(10 * time.Second)
			f.want(20, 0)
		}},
		{"made here, and most of it goes within a minute: held", func(f *follower) {
			f.user("a", 0, 100)
			f.wait(20 * time.Second)
			f.remove("a", 0, 40)
			f.wait(20 * time.Second)
			f.remove("a", 40, 100)
			f.wait(time.Minute)
			f.want(60, 60)
		}},
		{"everything is renamed at once: followed", func(f *follower) {
			f.make("a", 0, 100)
			f.receive(func(put func(string, string)) {
				for i := range 100 {
					put(fmt.Sprintf("b%03d", i), fmt.Sprintf("content %d", i))
					put(fmt.Sprintf("a%03d", i), "")
				}
			})
			f.want(100, 0)
		}},
		{"everything is renamed, and the old names go later: followed", func(f *follower) {
			f.core.Step(f.now, Rules{Brake: BrakeRule{Percent: 10, Paths: 10}})
			f.make("a", 0, 100)
			f.make("b", 0, 100)
			f.wait(3 * time.Minute)
			f.remove("a", 0, 100)
			f.want(100, 0)
			f.remove("b", 0, 100) // and that was no rename
			f.wait(time.Minute)
			f.want(100, 100)
		}},
		{"some are renamed and most go: the renames are followed", func(f *follower) {
			f.make("a", 0, 100)
			f.receive(func(put func(string, string)) {
				for i := range 100 {
					if i < 20 {
						put(fmt.Sprintf("b%03d", i), fmt.Sprintf("content %d", i))
					}
					put(fmt.Sprintf("a%03d", i), "")
				}
			})
			f.wait(time.Minute)
			f.want(100, 80)
		}},
		{"other contents come in the same number: held", func(f *follower) {
			f.make("a", 0, 100)
			f.receive(func(put func(string, string)) {
				for i := range 100 {
					put(fmt.Sprintf("a%03d", i), "")
					put(fmt.Sprintf("z%03d", i), fmt.Sprintf("other %d", i))
				}
			})
			f.wait(time.Minute)
			f.want(200, 100)
		}},
		{"pulled, and begun anew: still held, and still to be let go", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 50)
			f.remove("a", 50, 65)
			f.wait(time.Minute)
			f.remove("a", 65, 80)
			f.wait(time.Minute)
			held := f.core.Braked().Paths
			since := f.core.Braked().Since
			if held == 0 {
				f.t.Fatal("not pulled")
			}
			f.restart(brakeRule)
			f.wait(time.Minute)
			f.want(20+held, held)
			if !f.core.Braked().Since.Equal(since) {
				f.t.Errorf("pulled since %v, was %v", f.core.Braked().Since, since)
			}
			f.step(Release{})
			f.want(20, 0)
		}},
		{"let go, and begun anew before it has landed: not pulled again", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 100)
			f.wait(time.Second)
			f.want(100, 100)
			f.core.Step(f.now, Release{}) // what it asks for is lost
			f.restart(brakeRule)
			f.want(0, 0)
		}},
		{"let go, and then another tree goes: held again", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 100)
			f.wait(time.Second)
			f.step(Release{})
			f.make("b", 0, 100)
			f.remove("b", 0, 100)
			f.wait(time.Minute)
			f.want(100, 100)
		}},
		{"made again where they were deleted: lets go by itself", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 100)
			f.wait(time.Second)
			f.make("a", 0, 100)
			f.want(100, 0)
			if last := f.said[len(f.said)-1]; last.Kind != NoticeBrake {
				f.t.Errorf("the last notice is %+v", last)
			}
		}},
		{"made anew with some names less: lets go by itself", func(f *follower) {
			f.make("a", 0, 100)
			f.wait(2 * time.Minute)
			f.remove("a", 0, 100)
			f.wait(10 * time.Second)
			f.want(100, 100)
			f.make("a", 5, 30) // too little of it yet
			f.wait(10 * time.Second)
			f.want(100, 75)
			f.restart(brakeRule)
			f.make("a", 30, 105)
			f.wait(time.Second) // perhaps more is on its way
			f.want(105, 5)
			f.wait(3 * time.Second)
			f.want(100, 0)
			f.remove("a", 5, 105)
			f.wait(time.Minute)
			f.want(100, 100)
		}},
		{"made anew where some had landed: lets go by itself", func(f *follower) {
			f.make("a", 0, 100)
			f.wait(2 * time.Minute)
			f.remove("a", 0, 40)
			f.wait(20 * time.Second)
			f.remove("a", 40, 100)
			f.wait(10 * time.Second)
			f.want(60, 60)
			if lost := f.core.RecentlyDeleted(); len(lost) != 40 || !lost["a039"] {
				f.t.Errorf("lost are %v", lost)
			}
			f.make("a", 55, 100)
			f.wait(10 * time.Second)
			f.want(60, 15) // 55 of 100 are gone, or are to go
			f.make("a", 0, 10)
			f.wait(10 * time.Second)
			f.want(55, 0)
		}},
		{"the tree grows, or a user deletes here what is held back: still held", func(f *follower) {
			f.make("a", 0, 100)
			f.wait(2 * time.Minute)
			f.remove("a", 0, 60)
			f.wait(10 * time.Second)
			f.make("b", 1000, 2000)
			f.wait(10 * time.Minute)
			f.want(1100, 60)
			f.userRemoves("a", 0, 20)
			f.wait(time.Minute)
			f.want(1080, 40)
		}},
		{"a batch is under way as it is pulled: still held", func(f *follower) {
			batch := f.pullDuringABatch()
			f.step(batch)
			f.wait(time.Minute)
			f.want(98, 49)
		}},
		{"that batch is found done after a crash: still held", func(f *follower) {
			var journal []signature.JournalEntry
			for _, res := range f.pullDuringABatch().Results {
				journal = append(journal, f.core.echo.journal[res.Task.Path])
			}
			f.core = New(f.core.cfg, f.ix, Start{Known: f.core.Known(), Brake: f.core.Brake(), Journal: journal})
			f.userRemoves("a", 0, 2)
			f.wait(time.Minute)
			f.want(98, 49)
		}},
		{"half of what is held back turns out to be renamed: lets go by itself", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 80)
			f.wait(10 * time.Second)
			f.make("b", 0, 40)
			f.wait(10 * time.Second)
			f.want(60, 0)
		}},
		{"the same once an undo has begun: still held, also after a restart", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 80)
			f.wait(10 * time.Second)
			f.step(PinBrake{})
			f.restart(brakeRule)
			f.make("b", 0, 40)
			f.wait(10 * time.Second)
			f.want(100, 40)
		}},
		{"pulled after a restart: what had landed is unknown, and not nothing", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 40)
			f.wait(20 * time.Second)
			f.restart(brakeRule)
			f.remove("a", 40, 100)
			f.wait(time.Hour)
			f.want(60, 60)
			if lost := f.core.RecentlyDeleted(); lost != nil {
				f.t.Errorf("lost are %v", lost)
			}
		}},
		{"taken back: made again as it is here", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 100)
			f.wait(time.Second)
			f.step(Undo{})
			f.want(100, 0)
			r, _ := f.ix.Get("a007")
			tomb, v := f.links["a007"], r.Versions[0]
			if len(r.Versions) != 1 || v.Dot.Actor.Node == f.peer.Node || v.Sig.Target != "content 7" || v.Stamp <= tomb.Stamp {
				f.t.Errorf("listed is %+v after %+v", r.Versions, tomb)
			}
			f.wait(time.Minute)
			f.want(100, 0)
		}},
		{"taken back while one is in conflict: that is told, and stays held", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 100)
			f.wait(time.Second)
			third := signature.Actor{Node: signature.NodeID{7}, Incarnation: 1}
			edit := signature.Version{Dot: signature.Dot{Actor: third, Seq: 1}, Stamp: 9, Sig: signature.Signature{Type: signature.Symlink, Target: "edited"}}
			f.step(PeerUp{ID: third.Node})
			f.step(ChangesetIn{From: third.Node, Changeset: signature.Changeset{Known: signature.VersionVector{f.peer: 100, third: 1},
				Paths: []signature.PathVersions{{Path: "a007", Versions: []signature.Version{edit}}}}})
			f.step(Undo{})
			f.want(100, 1)
			if n := f.core.NotUndone(); n != 1 {
				f.t.Errorf("%d are said to be left out", n)
			}
		}},
		{"switched off: lets go", func(f *follower) {
			f.make("a", 0, 100)
			f.remove("a", 0, 100)
			f.wait(time.Second)
			f.step(Rules{Brake: BrakeRule{Percent: 100}})
			f.want(0, 0)
		}},
		{"the clock is put back: still held, and nothing waits for it", func(f *follower) {
			f.make("a", 0, 100)
			f.wait(2 * time.Minute)
			f.remove("a", 0, 40)
			f.now = f.now.Add(-365 * 24 * time.Hour)
			f.wait(10 * time.Second)
			f.want(60, 0)
			f.remove("a", 40, 100)
			f.wait(10 * time.Second)
			f.want(60, 60)
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { tt.play(newFollower(t, brakeRule)) })
		t.Run("shelved: "+tt.name, func(t *testing.T) {
			f := newFollower(t, brakeRule)
			f.window, f.core.cfg.Window = testWindow, testWindow
			tt.play(f)
		})
	}
}

// The deletion of a whole tree that arrives piece by piece waits from a quarter of the rule on, not
// only once the limit is applied. One that stays below the rule goes on by itself.
func TestBrakeHoldsWhatComesBitByBit_I6(t *testing.T) {
	rule := BrakeRule{Percent: 50, Paths: 100}
	f := newFollower(t, rule)
	f.make("a", 0, 200)
	for i := 0; i < 200; i += 10 {
		f.remove("a", i, i+10)
		f.wait(250 * time.Millisecond)
		if f.onDisk() < 170 {
			t.Fatalf("%d of 200 are left once %d are deleted elsewhere", f.onDisk(), i+10)
		}
	}
	f.wait(10 * time.Second)
	if left := f.onDisk(); left < 170 || f.core.Braked().Paths != left {
		t.Errorf("%d are left, %+v", left, f.core.Braked())
	}
	f = newFollower(t, rule)
	f.make("a", 0, 200)
	for i := 0; i < 80; i += 10 {
		f.remove("a", i, i+10)
		f.wait(250 * time.Millisecond)
	}
	f.wait(10 * time.Second)
	f.want(120, 0)
}

func TestBrakeWaitsLongerTheLongerDeletionsCome_I6(t *testing.T) {
	f := newFollower(t, BrakeRule{Percent: 50, Paths: 100})
	f.make("a", 0, 200)
	f.remove("a", 0, 40)
	f.wait(250 * time.Millisecond)
	f.want(200, 0)
	f.wait(250 * time.Millisecond)
	f.want(160, 0) // nothing has followed
	for i := 40; i < 200; i += 40 {
		f.wait(time.Second)
		f.remove("a", i, i+40)
	}
	f.wait(10 * time.Second)
	f.want(160, 160)
}

func TestBrakeWaitsWhileTheTreeWouldShrinkFast_I6(t *testing.T) {
	rule := BrakeRule{Percent: 50, Paths: 20}
	f := newFollower(t, rule)
	f.make("a", 0, 400)
	for i := 0; i < 400; i += 10 {
		f.remove("a", i, i+10)
		f.wait(250 * time.Millisecond)
	}
	f.want(350, 350)

	f = newFollower(t, rule) // in batches, which take their sender long
	f.core.cfg.Vanished = 80
	f.make("a", 0, 400)
	for i := 0; i < 400; i += 80 {
		f.remove("a", i, i+80)
		f.wait(4 * time.Second)
	}
	f.want(400, 400)

	f = newFollower(t, rule) // a spool that has fallen behind keeps its size
	f.make("a", 0, 600)
	f.remove("a", 0, 80)
	for i := 80; i < 880; i += 10 {
		f.wait(250 * time.Millisecond)
		f.make("a", i+520, i+530)
		f.remove("a", i, i+10)
	}
	f.wait(10 * time.Second)
	f.want(520, 0)
}

func TestBrakeWaitsAMinuteAtMost_I6(t *testing.T) {
	f := newFollower(t, BrakeRule{Percent: 50, Paths: 3})
	f.make("a", 0, 1000)
	f.wait(2 * time.Minute)
	f.removeSlowly("a", 0, 170, time.Second)
	if f.want(874, 0); !f.core.MayUndo() {
		t.Error("what has landed may expire while more deletions wait")
	}
	f.removeSlowly("a", 170, 190, time.Second)
	if n := f.onDisk(); n > 820 {
		t.Errorf("%d are left after a minute of waiting", n)
	}
	f.removeSlowly("a", 190, 510, time.Second)
	if b := f.core.Braked(); b.Paths == 0 || len(f.core.RecentlyDeleted())+b.Paths != 510 {
		t.Errorf("%d can be undone beside %+v", len(f.core.RecentlyDeleted()), b)
	}
}

// An undo drops the spared files that the list omits.
func TestRecentlyDeletedIsCompleteOrNil_I2(t *testing.T) {
	f := newFollower(t, brakeRule)
	for _, p := range numbered("%d-%d", maxCame+1) {
		f.core.brake.countApplied(ApplyTask{Path: p, Expect: signature.Signature{Type: signature.File}}, false)
	}
	for age, unknown := range []bool{true, true, false} {
		if got := f.core.RecentlyDeleted(); (got == nil) != unknown {
			t.Errorf("after %d periods it lists %d; nil: %v", age, len(got), got == nil)
		}
		f.wait(brakeMemory)
	}
}

// A file cannot be restored without its folder.
func TestRecentlyDeletedHasTheFoldersOfItsFiles(t *testing.T) {
	f := newFollower(t, brakeRule)
	f.make("a", 0, 100)
	folder := signature.Signature{Type: signature.Folder}
	for _, task := range []ApplyTask{
		{Path: "new", Target: folder}, {Path: "new2", Target: folder}, {Path: "old", Expect: folder},
		{Path: "stays/d/f", Expect: signature.Signature{Type: signature.File}}, {Path: "stays/d", Expect: folder},
	} {
		f.core.brake.countApplied(task, false)
	}
	f.wait(2 * brakeWindow)
	f.remove("a", 0, 100)
	if got := f.core.RecentlyDeleted(); len(got) != 2 || !got["stays/d"] || !got["stays/d/f"] {
		t.Errorf("it lists %v", got)
	}
}
