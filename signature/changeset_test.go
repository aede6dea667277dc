package signature

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

func TestChangesetKeepsWhatItPacks(t *testing.T) {
	for _, n := range []int{1, packPaths, 2*packPaths + 1} {
		var c Changeset
		var want []PathVersions
		for i := range n {
			v := Version{Dot: Dot{Seq: uint64(i + 1)}, Sig: Signature{Type: File, Size: int64(i), Hash: HashOf(fmt.Append(nil, i))}}
			want = append(want, PathVersions{Path(fmt.Sprint("d/\xff", i)), []Version{v}})
			c.Add(want[i])
		}
		if got := slices.Collect(c.All); !reflect.DeepEqual(got, want) || c.Len() != n || len(c.Paths) >= packPaths {
			t.Errorf("of %d paths, %d come back, %d are counted, %d are not packed", n, len(got), c.Len(), len(c.Paths))
		}
	}
}
