// Package classic is the loop of the classic program: it watches one folder, gathers changes for a
// while, and gives them to a handler in batches. It shares the monitor and the walk with the node, and
// is part of no cluster.
//
// The monitor's hints (watch.go) are inspected (inspect.go) and queued (collect.go). When a batch is
// due (schedule.go), a job runs the handler (job.go); results.go handles the outcome. Two instances in
// opposite directions become one two-way replication (pair.go).
//
// A change found by the monitor or the paced scan (scan.go) is synced at least once after it happened,
// and again if the handler fails. A handler that deletes never runs on an empty, unmounted or swapped
// source (guard.go). Before the program ends, it syncs all that it has noticed.
package classic
