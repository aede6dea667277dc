package scan

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// randomTree has wide folders, and chains that are deeper than maxRank.
func randomTree(t *testing.T) *inspect.Root {
	dir, rnd := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	folders := []string{filepath.Join(dir, "unit")}
	for i := range 600 {
		in := folders[rnd.IntN(len(folders))]
		if i%100 < 3*maxRank {
			in = folders[len(folders)-1]
		}
		folders = append(folders, filepath.Join(in, fmt.Sprint(i)))
		if err := errors.Join(os.MkdirAll(folders[i+1], 0o700), os.WriteFile(folders[i+1]+".txt", nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

// scanned returns the names in each folder that a scan has posted, and checks that each came once, before the one above.
func scanned(ctx context.Context, t *testing.T, r *inspect.Root, from signature.Path, express bool) (map[signature.Path][]signature.Path, error) {
	loop := new(shelltest.Loop)
	tree := loop.Tree(new(config.Tree))
	var err error
	errs := New(tree, nil, point.New(tree, nil, nil, nil), nil).scan(ctx, lane{express: express}, r, from, time.Now())
	for _, e := range errs {
		err = errors.Join(err, e.Err)
	}
	all := map[signature.Path][]signature.Path{}
	for _, ev := range loop.Events {
		s := ev.(replica.Scanned)
		if all[s.Folder] != nil {
			t.Errorf("%s comes twice", s.Folder)
		}
		all[s.Folder] = []signature.Path{}
		for _, e := range s.Entries {
			if all[s.Folder] = append(all[s.Folder], e.Path); signature.TypeOf(e.Stat.Mode) == signature.Folder && all[e.Path] == nil {
				t.Errorf("%s comes before %s", s.Folder, e.Path)
			}
		}
	}
	return all, err
}

func TestExpressScanFindsTheSameOnSeveralCores_I1(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8))
	r := randomTree(t)
	want, err := scanned(t.Context(), t, r, "unit", false)
	if err != nil || len(want) != 601 {
		t.Fatalf("%d folders, %v", len(want), err)
	}
	for range 5 {
		if got, err := scanned(t.Context(), t, r, "unit", true); err != nil || !maps.EqualFunc(got, want, slices.Equal) {
			t.Fatalf("%d folders, %v", len(got), err)
		}
	}
}

// A failsOnce is a context that gives one of the walkers an error.
type failsOnce struct {
	context.Context
	results chan error
}

func (c failsOnce) Err() error { return <-c.results }

// What a failed helper has not read must not pass for absent, so no folder above it is posted.
func TestFailedHelperFailsTheScan_I6(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8))
	r := randomTree(t)
	for steps := 1; steps < 1200; steps += 97 {
		ctx := failsOnce{t.Context(), make(chan error, steps+1)}
		for range steps {
			ctx.results <- nil
		}
		ctx.results <- context.Canceled
		close(ctx.results)
		if got, err := scanned(ctx, t, r, "unit", true); !errors.Is(err, context.Canceled) || got["unit"] != nil {
			t.Errorf("after %d steps: %v, %v", steps, got["unit"], err)
		}
	}
}
