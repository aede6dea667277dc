package load

import (
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// spoolRate is how many files Spool makes in a second.
const spoolRate = 2000

// Spool makes files in one folder for about that long, and deletes each a second later. Each hundredth
// stays, and so do the last ones. It returns how many are left.
func Spool(dir string, lasts time.Duration) (left int, err error) {
	name := func(i int) string { return filepath.Join(dir, strconv.Itoa(i)) }
	begin := time.Now()
	for i := range int(lasts * spoolRate / time.Second) {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * time.Second / spoolRate)))
		if err := os.WriteFile(name(i), []byte(name(i)), 0o644); err != nil {
			return left, err
		}
		left++
		if old := i - spoolRate; old >= 0 && old%100 != 0 {
			if err := os.Remove(name(old)); err != nil {
				return left, err
			}
			left--
		}
	}
	return left, nil
}
