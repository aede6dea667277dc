package main

import (
	"context"
	"path"
	"path/filepath"
	"strings"

	"github.com/clsync/clsync/node/control"
)

// inTree turns a path typed by a user into one relative to the tree's root; "." is the root. It
// accepts absolute paths and trailing slashes, as shell completion gives them. If *tree is empty, any
// tree may match an absolute path, and *tree becomes its name.
func inTree(ctx context.Context, client *control.Client, tree *string, arg string) (string, error) {
	if arg == "" {
		return "", nil
	}
	if !path.IsAbs(arg) {
		return path.Clean(arg), nil
	}
	s, err := client.Status(ctx)
	if err != nil {
		return "", err
	}
	for _, t := range s.Trees {
		if *tree != "" && t.Name != *tree {
			continue
		}
		root, err := control.Unescape(t.Path)
		if err != nil {
			return "", err
		}
		if rest, ok := beneath(root, arg); ok {
			*tree = t.Name
			return rest, nil
		}
	}
	return arg, nil // the daemon says what is wrong with it
}

// beneath returns full relative to root, even if either is reached through symlinks.
func beneath(root, full string) (string, bool) {
	real := func(p string) string { // do not resolve the last component: it may be a symlink in the tree
		if dir, err := filepath.EvalSymlinks(filepath.Dir(p)); err == nil {
			return filepath.Join(dir, filepath.Base(p))
		}
		return p
	}
	full = filepath.Clean(full)
	roots := []string{filepath.Clean(root)}
	if r, err := filepath.EvalSymlinks(root); err == nil {
		roots = append(roots, r)
	}
	for _, root := range roots {
		for _, p := range []string{full, real(full)} {
			if p == root {
				return ".", true
			}
			if rest, ok := strings.CutPrefix(p, strings.TrimSuffix(root, "/")+"/"); ok {
				return rest, true
			}
		}
	}
	return "", false
}
