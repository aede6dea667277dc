package splitbrain

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/renameio/v2"

	"github.com/clsync/clsync/node/verdict"
)

// maxCases is how many decided cases are kept for "clsync hook test".
const maxCases = 100

// A recordedCase is a file that "clsync hook test" reads.
type recordedCase struct {
	About string        `json:"about"`
	Facts verdict.Facts `json:"facts"`
}

// recordCase keeps the facts of a case. Nothing depends on it.
func (sb *Resolver) recordCase(f verdict.Facts, p verdict.Policy, a verdict.Answer) {
	sb.recording.Lock()
	defer sb.recording.Unlock()
	dir := sb.tree.StatePath("cases")
	about := fmt.Sprintf("%s on %s: %s %s: %s", p, f.Node, a.Outcome, a.Winner, a.Reason)
	text, err := json.MarshalIndent(recordedCase{about, f}, "", "\t")
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err == nil {
		err = renameio.WriteFile(filepath.Join(dir, f.Case+".json"), append(text, '\n'), 0o600)
	}
	if err == nil {
		err = dropOldest(dir, maxCases)
	}
	if err != nil {
		sb.tree.Log.Warn("the facts of a split brain cannot be kept for clsync hook test", "case", f.Case, "err", err)
	}
}

// dropOldest removes files of a folder until no more than most are left.
func dropOldest(dir string, most int) error {
	all, err := os.ReadDir(dir)
	if err != nil || len(all) <= most {
		return err
	}
	age := map[string]time.Time{}
	for _, e := range all {
		if fi, err := e.Info(); err == nil {
			age[e.Name()] = fi.ModTime()
		}
	}
	slices.SortFunc(all, func(a, b os.DirEntry) int {
		return cmp.Or(age[a.Name()].Compare(age[b.Name()]), cmp.Compare(a.Name(), b.Name()))
	})
	for _, e := range all[:len(all)-most] {
		err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
	}
	return err
}
