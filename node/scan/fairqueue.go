package scan

import (
	"context"
	"sync"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
)

// A fairQueue has the inspections of large files. Units take turns, so that a point or handover waits for
// one file of a neighbour at a time. The core bounds its length.
type fairQueue struct {
	mu    sync.Mutex
	tasks map[unit.Name][]replica.InspectTask
	turns *shell.Queue[unit.Name] // each key of tasks once, but for the one being served
}

func newFairQueue() *fairQueue {
	return &fairQueue{tasks: map[unit.Name][]replica.InspectTask{}, turns: shell.NewQueue[unit.Name]()}
}

// push never waits. Paths in no unit have the empty name.
func (q *fairQueue) push(u unit.Name, task replica.InspectTask) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tasks[u] = append(q.tasks[u], task); len(q.tasks[u]) == 1 {
		q.turns.Push(u)
	}
}

// each runs f on the tasks until ctx ends.
func (q *fairQueue) each(ctx context.Context, f func(replica.InspectTask)) error {
	return q.turns.Each(ctx, func(u unit.Name) {
		f(q.first(u))
		q.dropFirst(u)
	})
}

func (q *fairQueue) first(u unit.Name) replica.InspectTask {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tasks[u][0]
}

func (q *fairQueue) dropFirst(u unit.Name) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tasks[u] = q.tasks[u][1:]; len(q.tasks[u]) == 0 {
		delete(q.tasks, u)
	} else {
		q.turns.Push(u)
	}
}
