package handler

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// TestDeletionsLast: under rules, deletions have their own run, after the one that copies.
func TestDeletionsLast(t *testing.T) {
	s := Spec{Style: RsyncDirect, Program: "rsync", Watch: t.TempDir(), Destination: t.TempDir(), ListsDir: t.TempDir(), HasRules: true}
	cmds, err := Compose(s, Batch{Changes: []Change{{Path: "d", Folder: true}, {Path: "d/f", Deleted: true}}})
	if err != nil {
		t.Fatal(err)
	}
	var only []bool
	for _, c := range cmds {
		only = append(only, slices.Contains(c.Args, "--existing"))
	}
	if !slices.Equal(only, []bool{false, true}) {
		t.Errorf("runs that only delete: %v", only)
	}
}

func TestDeletedFolderNeedsOnePattern(t *testing.T) {
	s := Spec{Style: RsyncDirect, Program: "rsync", Watch: t.TempDir(), ListsDir: t.TempDir(), HasRules: true}
	cmds, err := Compose(s, Batch{Changes: []Change{{Path: "d", Deleted: true}, {Path: "d/e/f", Deleted: true}, {Path: "dd/f", Deleted: true}}})
	if err != nil || len(cmds) != 1 {
		t.Fatal(cmds, err)
	}
	if got, err := os.ReadFile(cmds[0].Lists[0]); string(got) != "/d\n/d/***\n/dd\n/dd/f\n/dd/f/***\n" {
		t.Errorf("%q, %v", got, err)
	}
}

// TestDeleteOnly: deleted paths are folders again by the time rsync looks. Their old content goes, nothing
// is copied, and a symlink at the destination leads nowhere.
func TestDeleteOnly(t *testing.T) {
	for name, tt := range map[string]struct {
		listed bool
		option string // of the user's, which must not undo ours
	}{"patterns": {false, "-H"}, "files-from": {true, "-H"}, "a limit of size": {false, "--max-size=100m"}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			at := func(p string) string { return filepath.Join(dir, p) }
			for p, text := range map[string]string{"outside/f": "keep", "d/again/old": "old", "d/again/both": "theirs", "d/again/empty": "theirs"} {
				put(t, at(p), 1, text)
			}
			put(t, at("d/link"), 2, "../outside")
			make1(t, at("w"))
			cmds, err := Compose(Spec{
				Style: RsyncDirect, Program: "rsync", Watch: at("w"), Destination: at("d"), ListsDir: dir, HasRules: true, Itemized: true, FilesFrom: tt.listed,
				Args: []string{"%RSYNC-ARGS%", tt.option, "%watch-dir%/", "%destination-dir%/"},
			}, Batch{Changes: []Change{{Path: "again", Mask: Delete | Folder, Deleted: true}, {Path: "link", Mask: Delete | Folder, Deleted: true}}})
			if err != nil {
				t.Fatal(err)
			}
			make1(t, at("w/link"))
			put(t, at("w/again/both"), 1, "a secret")
			put(t, at("w/again/empty"), 1, "")
			for _, p := range []string{"w/again/a", "w/again/z"} {
				if err := os.Link(at("w/again/both"), at(p)); err != nil {
					t.Fatal(err)
				}
			}
			for _, c := range cmds {
				if _, err := (Runner{Dir: dir, UID: -1, GID: -1, Timeout: time.Minute}).Run(context.Background(), c); err != nil {
					t.Fatal(err)
				}
			}
			for p, want := range map[string]string{"outside/f": "keep", "d/again/old": "", "d/again/a": "", "d/again/both": "theirs", "d/again/empty": "theirs"} {
				if got, _ := os.ReadFile(at(p)); string(got) != want {
					t.Errorf("%s has %q, want %q", p, got, want)
				}
			}
		})
	}
}
