package exchange

import (
	"slices"
	"testing"

	"github.com/clsync/clsync/node/replica"
)

func TestSmallerFailed(t *testing.T) {
	for _, c := range []struct {
		failed []int64
		want   []int
	}{
		{nil, nil},
		{[]int64{0}, nil},
		{[]int64{1, 100, 4096}, nil},
		{[]int64{1 << 20, 1 << 20}, nil},
		{[]int64{10, 2 << 20, 1 << 20, 1<<20 + 1}, []int{0, 2}},
	} {
		var items []replica.FetchedItem
		add := func(size int64, it replica.FetchedItem) { it.Size = size; items = append(items, it) }
		for _, size := range c.failed {
			add(size, replica.FetchedItem{Outcome: replica.Failed})
		}
		add(1, replica.FetchedItem{Outcome: replica.Got})
		add(1<<30, replica.FetchedItem{Outcome: replica.NotHere})
		if got := smallerFailed(items); !slices.Equal(got, c.want) {
			t.Errorf("of %v: %v, want %v", c.failed, got, c.want)
		}
	}
}
