package shell

import (
	"runtime"
	"testing"
	"weak"
)

// A queue may have held the pages of a join, or batches of thousands of paths.
func TestQueueForgetsWhatWasTaken_I12(t *testing.T) {
	q := NewQueue[*[1024]byte]()
	q.Push(new([1024]byte))
	q.Push(new([1024]byte))
	first, _ := q.Pop()
	taken := weak.Make(first)
	runtime.GC()
	if taken.Value() != nil {
		t.Error("the first is kept alive")
	}
	if second, ok := q.Pop(); !ok || second == nil {
		t.Error("the second is lost")
	}
}
