package hook

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitExit(t *testing.T) {
	for lingers, ends := range map[time.Duration]bool{0: true, 3 * time.Second: true, time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			stopped := time.Now()
			err := AwaitExit(t.Context(), func() (bool, error) { return time.Since(stopped) < lingers, nil })
			if took := time.Since(stopped); (err == nil) != ends || took > exitTimeout {
				t.Errorf("a unit that lingers for %s: %v after %s", lingers, err, took)
			}
		})
	}
}
