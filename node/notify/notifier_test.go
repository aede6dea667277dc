package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/node/unit"
)

// I12: what a hook cannot keep up with is not waited for, and it is told how much it has
// missed; a hook that is not there is told nothing, and one about paths takes no place of
// the others.
func TestNotifyIsBounded(t *testing.T) {
	dir := t.TempDir()
	out := filepath.Join(dir, "out")
	for _, name := range []string{OnConflict, OnIsolated} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\no="+out+"-$CLSYNC_HOOK\ntest -e $o || { cat >$o.new && mv $o.new $o; }\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	var logged bytes.Buffer
	c := &config.Tree{Name: "w", Path: "/w", Hooks: dir, HookTimeout: config.Duration(time.Minute)}
	tr := New(shell.NewTree(nil, shelltest.Node{}, c, slog.New(slog.NewTextHandler(&logged, nil))), func() *bool { return nil })
	const missed = 5
	for range queueLen + missed {
		tr.Notify(Event{Hook: OnConflict, Path: "x"})
		tr.Notify(Event{Hook: OnResolved, Path: "x"})
	}
	tr.Notify(Event{Hook: OnIsolated})
	if n := bytes.Count(logged.Bytes(), []byte("does not keep up")); n != 1 {
		t.Errorf("said %d times: %s", n, &logged)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 2)
	go func() { done <- tr.runQueue(ctx, tr.paths) }()
	go func() { done <- tr.runQueue(ctx, tr.peers) }()
	defer func() {
		cancel()
		for range cap(done) {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	}()
	for hook, want := range map[string]int{OnConflict: missed, OnIsolated: 0} {
		var f eventFacts
		for end := time.Now().Add(20 * time.Second); ; <-time.After(time.Millisecond) {
			b, err := os.ReadFile(out + "-" + hook)
			if err == nil {
				err = json.Unmarshal(b, &f)
			}
			if err == nil {
				break
			}
			if time.Now().After(end) {
				t.Fatal(err)
			}
		}
		if f.Hook != hook || f.Missed != want {
			t.Errorf("%+v", f)
		}
	}
}

// An upgrade changes many units, again and again, and then a peer dies.
func TestAlarmsPassTheEndsOfBursts_I12(t *testing.T) {
	dir := t.TempDir()
	out := filepath.Join(dir, "out")
	script := "#!/bin/sh\ncd " + dir + "\nmkdir running || echo overlaps >>out\nsleep 0.02\nrmdir running\necho $CLSYNC_HOOK >>out\n"
	alarms := []Event{{Hook: OnPeerLost, Peer: "b"}, {Hook: OnHeld, Unit: "c1"}}
	for _, name := range []string{afterApply, OnPeerLost, OnHeld} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	c := &config.Tree{Name: "w", Path: "/w", Hooks: dir, HookTimeout: config.Duration(time.Minute)}
	nt := New(shell.NewTree(nil, shelltest.Node{}, c, slog.New(slog.DiscardHandler)), func() *bool { return nil })
	const units = 3 * queueLen
	for i := range 2 * units {
		nt.Notify(Event{Hook: afterApply, Unit: unit.Name(fmt.Sprint("c", i%units))})
	}
	for _, ev := range alarms {
		nt.Notify(ev)
	}
	if len(nt.missed) > 0 || len(nt.applied.events) != units {
		t.Fatalf("%d units wait for after-apply; missed: %v", len(nt.applied.events), nt.missed)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var g errgroup.Group
	nt.Start(ctx, &g)
	var ran []string
	for end := time.Now().Add(time.Minute); !(slices.Contains(ran, OnPeerLost) && slices.Contains(ran, OnHeld)) && time.Now().Before(end); <-time.After(time.Millisecond) {
		b, _ := os.ReadFile(out) // missing until a hook has run
		ran = strings.Fields(string(b))
	}
	cancel()
	if err := g.Wait(); err != nil || len(ran) < len(alarms) || len(ran) > queueLen/2 || slices.Contains(ran, "overlaps") {
		t.Errorf("ran %q: %v", ran, err)
	}
}

// A burst begins once, goes on while anything comes, and ends applyRest after the last.
func TestBursts(t *testing.T) {
	b := bursts{news: make(chan struct{}, 1)}
	at := time.Unix(1000, 0)
	if ended, next := b.over(at); ended != nil || next != 0 {
		t.Error(ended, next)
	}
	if !b.begins("c1") {
		t.Error("it has not begun")
	}
	b.extend("c1", at)
	b.extend("c2", at.Add(applyQuiet/2))
	if b.begins("c1") || b.begins("c2") || !b.begins("c3") {
		t.Error("begins again")
	}
	if ended, next := b.over(at.Add(applyQuiet / 2)); len(ended) != 0 || next != applyQuiet/2 {
		t.Error(ended, next)
	}
	if ended, next := b.over(at.Add(applyQuiet)); len(ended) != 1 || ended[0] != unit.Name("c1") || next != applyQuiet/2 {
		t.Error(ended, next)
	}
	if !b.begins("c1") {
		t.Error("it goes on")
	}
}

// A partition splits all containers of a host at once. An alarm that is raised for one must be cleared again.
func TestEverySplitUnitIsTold(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{OnHeld, OnResolved} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	c := &config.Tree{Name: "w", Path: "/w", Hooks: dir}
	nt := New(shell.NewTree(nil, shelltest.Node{}, c, slog.New(slog.DiscardHandler)), func() *bool { return nil })
	var want []Event
	for _, hook := range []string{OnHeld, OnResolved} {
		for i := range 500 {
			u := unit.Name(fmt.Sprint("c", i))
			nt.NotifyBlocked(u, hook == OnHeld, "split")
			want = append(want, Event{Hook: hook, Unit: u, What: "split"})
		}
	}
	for _, ev := range want {
		if got, _ := nt.holds.take(); got.Event != ev {
			t.Fatalf("got %+v, want %+v; missed: %v", got.Event, ev, nt.missed)
		}
	}
}
