package bench

import (
	"log"
	"os"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// The sandbox is for the file systems that a benchmark mounts: nothing stays.
func TestMain(m *testing.M) {
	if dir := os.Getenv(skeletonEnv); dir != "" {
		if err := runSkeleton(dir); err != nil {
			log.Fatal(err)
		}
		return
	}
	cluster.Main(m)
}
