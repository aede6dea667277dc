package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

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
	go func() { done <- tr.runQueue(ctx, tr.others) }()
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
