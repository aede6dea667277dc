package index

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// setAside renames a damaged file, for later diagnosis. It removes the oldest of those set
// aside before, so that they do not fill the disk.
func setAside(dir, path string) (string, error) {
	names, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	var kept []int
	for _, e := range names {
		if n, err := strconv.Atoi(strings.TrimPrefix(e.Name(), asideName)); err == nil &&
			e.Name() == asideName+strconv.Itoa(n) {
			kept = append(kept, n)
		}
	}
	slices.Sort(kept)
	n := 1
	if len(kept) > 0 {
		n = kept[len(kept)-1] + 1
	}
	aside := filepath.Join(dir, asideName+strconv.Itoa(n))
	if err := replace(dir, path, aside); err != nil {
		return "", fmt.Errorf("set aside: %w", err)
	}
	for len(kept) >= keptAside {
		if err := os.Remove(filepath.Join(dir, asideName+strconv.Itoa(kept[0]))); err != nil {
			return "", fmt.Errorf("set aside: %w", err)
		}
		kept = kept[1:]
	}
	return aside, nil
}
