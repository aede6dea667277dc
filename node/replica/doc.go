// Package replica decides how one tree is replicated.
//
// Core.Step takes an event and returns effects. The core reads no clock, disk or socket, starts no
// goroutine and draws no random number, so the daemon and the simulator run the same code. It alone
// writes the Index. Its owner makes those writes durable before it carries out the effects
// (Effects.Save), so no peer hears of anything that a crash could undo.
//
// # The way of a change
//
// On the node where it is made:
//
//  1. A hint or a scan marks the path dirty, and it is inspected (inspect.go).
//  2. If the inspection found our own apply, nothing more happens (echo.go).
//  3. Otherwise the change becomes a version with a new dot (record.go, version.go).
//  4. Each peer is sent a changeset with the versions that it lacks (peers_send.go).
//
// On each peer:
//
//  5. The changeset is checked and merged. A version stays unless the other side knows its dot and
//     no longer has it. Concurrent versions become siblings (merge_check.go, merge.go).
//  6. If the winning version (winner.go) is not on the disk, the path is pending (pending.go).
//  7. Its content is fetched into staging, unless the disk has it elsewhere (fetch.go).
//  8. It is written to the journal and applied, unless it must wait (apply.go, mustWait).
//  9. The next head reports it as applied (pending_applied.go).
//
// Afterwards:
//
//  10. If siblings differ, one node keeps the losers and makes a verdict (conflict.go).
//  11. A tombstone that all members have applied is pruned (prune.go).
//
// # Files
//
// The Core (core.go, index.go, merge*.go) composes machines. Each has its own state, and its files
// begin with its name:
//
//	inspect   what to inspect and when; floods; scans; awaited units; paths that cannot be read; an index that does not fit its disk; rot
//	echo      is this our own work? the journal
//	record    local changes, their stamps, and when they may not be recorded
//	links     hard links
//	rename    folders that are renamed as a whole
//	peers     sessions, members, their standing, changesets to send, relaying, lag
//	compare   anti-entropy by digests; disputes
//	pending   paths that are not applied yet; retries; the shelf for very many
//	fetch     contents, staging and its bases, interim versions, missing contents, large copies, express fetches, the turns of units
//	apply     batches and their results; the overflow for very many; paths in use; repair
//	brake     mass deletions
//	conflict  verdicts, three-way merges, what newcomers bring
//	prune     tombstones
//	unit      blocked units, split brain, swaps, terms
//	point     consistent copies of units that run elsewhere
//
// event.go and effects.go are the interface to the owner, status.go and query.go answer its
// questions, and ignore.go handles paths that are not replicated.
//
// A step must not go through a set that may be large, since there are steps for each change. What
// waits is parked until its cause ends (pending.go), or visited only now and then (pace.go).
//
// test/sim removes each rule from this source in turn, to show that it is needed. If you edit a line
// that its table quotes, a test there says so. docs/architecture.md has the glossary and the
// promises I1 to I12.
package replica
