package sim

import (
	"math/rand/v2"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// wanted begins to serve a peer.
func (n *simNode) wanted(from, session int, t replica.FetchTask) {
	j := serveJob{to: from, session: session, task: t, copies: map[int]string{}}
	for i, it := range t.Items {
		m, ok := n.core.Serves(it.Path, it.Hash)
		j.stats, j.here = append(j.stats, m), append(j.here, ok)
		if at := n.disk.names[it.Path]; n.s.outruns && ok && at != nil && at.kind == signature.File && hashOf(at.content) == it.Hash {
			j.copies[i] = at.content // as for a slow peer
		}
	}
	n.serve = append(n.serve, j)
}

// serveStep sends what the disk shows now, or the conflict store has.
func (n *simNode) serveStep(rng *rand.Rand) {
	j := n.serve[0]
	if n.s.has(tornReads) && j.got == nil {
		// The first halves are read now, the second ones later.
		n.serve[0].got = make([]string, len(j.task.Items))
		for i, it := range j.task.Items {
			if at := n.disk.names[it.Path]; at != nil && at.kind == signature.File {
				n.serve[0].got[i] = at.content[:len(at.content)/2]
			}
		}
		return
	}
	n.serve = n.serve[1:]
	got := make([]string, len(j.task.Items))
	for i, it := range j.task.Items {
		at := n.disk.names[it.Path]
		if n.unserved || !n.s.calm && rng.IntN(20) == 0 {
			got[i] = "failed"
			continue
		}
		if c, ok := j.copies[i]; ok {
			got[i] = "=" + c
			continue
		}
		if j.here[i] && at != nil && (without.seal || n.disk.stat(at).Same(j.stats[i])) && at.kind == signature.File {
			got[i] = "=" + at.content
			if j.got != nil {
				got[i] = "=" + j.got[i] + at.content[min(len(j.got[i]), len(at.content)):]
			}
			if hashOf(got[i][1:]) != it.Hash && at.ctime != j.stats[i].CTime {
				n.s.fail("seal: node %d sends for %s what has moved", n.id, it.Path)
			}
			continue
		}
		for c := range n.store {
			if hashOf(c) == it.Hash {
				got[i] = "=" + c
			}
		}
		for _, c := range n.moment {
			if hashOf(c) == it.Hash {
				got[i] = "=" + c
			}
		}
	}
	n.s.sendIn(n.id, j.to, j.session, message{kind: doneMessage, want: j.task, got: got})
}

// copyBeside stages contents from the node's own disk.
func (n *simNode) copyBeside(t replica.FetchTask) {
	got := make([]string, len(t.Items))
	for i, it := range t.Items {
		if at := n.disk.names[it.Local]; at != nil && at.kind == signature.File {
			got[i] = "=" + at.content
		}
	}
	n.fetched(t, got)
}

// fetched handles what a peer has sent; nil if its session has ended.
func (n *simNode) fetched(t replica.FetchTask, got []string) {
	if _, ok := n.fetches[t.Batch]; !ok {
		return
	}
	delete(n.fetches, t.Batch)
	ev := replica.Fetched{Batch: t.Batch}
	for i, it := range t.Items {
		f := replica.FetchedItem{FetchItem: it, Outcome: replica.Failed}
		switch {
		case n.full:
			f.Err = errFull
		case it.StagedBasis != nil && hashOf(n.staged[it.StagedBasis.Staged]) == it.Hash:
			f.Outcome = replica.Got
			n.staged[replica.Staged{Batch: t.Batch, Path: it.Path}] = n.staged[it.StagedBasis.Staged]
		case got == nil || got[i] == "failed":
		case got[i] == "" || !without.hashes && hashOf(got[i][1:]) != it.Hash:
			f.Outcome = replica.NotHere
		default:
			f.Outcome = replica.Got
			n.staged[replica.Staged{Batch: t.Batch, Path: it.Path}] = got[i][1:]
		}
		ev.Items = append(ev.Items, f)
	}
	n.inbox = append(n.inbox, ev)
}
