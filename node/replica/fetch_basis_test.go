package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// withBasis has the first content of f as a basis, and fetches the second.
func withBasis(t *testing.T) (*bench, Staged) {
	b := outrun(t, time.Millisecond, nil, file("two", 0o644))
	if b.fetch == nil || b.fetch.Items[0].StagedBasis == nil || b.fetch.Items[0].StagedBasis.Hash != hashOf("one") {
		t.Fatalf("fetches %+v", b.fetch)
	}
	return b, b.fetch.Items[0].StagedBasis.Staged
}

func (b *bench) fetchEnds(with FetchedItem) {
	task := *b.fetch
	b.fetch, with.FetchItem = nil, task.Items[0]
	b.step(Fetched{Batch: task.Batch, Items: []FetchedItem{with}})
}

func TestStagedBasisOutlastsARefusal_I12(t *testing.T) {
	b, first := withBasis(t)
	b.fetchEnds(FetchedItem{Outcome: NotHere})
	b.receive(3, map[signature.Path]signature.Version{"f": othersVersion(3, file("six", 0o644))})
	if got := b.fetch.Items[0].StagedBasis; got == nil || got.Staged != first || b.fetcher.batchUse[first.Batch] == 0 {
		t.Fatalf("the basis is %+v", got)
	}
	b.fetchEnds(FetchedItem{Outcome: Got})
	b.put("f", file("six", 0o644), 7, 1)
	if b.did(Done); len(b.fetcher.batchUse)+len(b.fetcher.bases)+len(b.fetcher.basisFor) > 0 {
		t.Errorf("still in staging: %v", b.fetcher.batchUse)
	}
}

func TestStagedBasisGoesWithItsFile(t *testing.T) {
	b, first := withBasis(t)
	b.receive(3, map[signature.Path]signature.Version{"f": othersVersion(3, signature.Signature{Type: signature.Absent})})
	b.did(Done)
	if _, kept := b.fetcher.batchUse[first.Batch]; kept {
		t.Error("its batch is not released")
	}
}

func TestStagedBasisMakesRoom_I12(t *testing.T) {
	b, first := withBasis(t)
	full := FetchedItem{Outcome: Failed, Err: errors.New("no room")}
	isStuck := func() bool {
		return slices.ContainsFunc(b.Stuck(), func(s Stuck) bool { return s.Why == NotReceived })
	}
	if b.fetchEnds(full); isStuck() || b.fetcher.batchUse[first.Batch] > 0 {
		t.Errorf("stuck: %v; in staging: %v", isStuck(), b.fetcher.batchUse)
	}
	if b.wait(time.Second); b.fetch == nil || b.fetch.Items[0].StagedBasis != nil {
		t.Fatalf("fetches %+v", b.fetch)
	}
	if b.fetchEnds(full); !isStuck() {
		t.Error("not stuck, though it has no room without the basis either")
	}
}

func TestDeletedFileOfARunningUnitIsACandidate_I12(t *testing.T) {
	for name, end := range map[string]func(*idleCopy){
		"its time is over": func(f *idleCopy) { f.wait(time.Second) },
		"the disk is full": func(f *idleCopy) { f.fetcher.makeRoom(FetchItem{Path: "other"}, &Effects{}); f.wait(0) },
	} {
		f, wanted := newIdleCopy(), FetchItem{Path: "iso", Size: 2 * largeFile}
		large := file("one", 0o644)
		large.Size = largeFile
		for _, sig := range []signature.Signature{large, {Type: signature.Absent}} {
			cs := f.changeset()
			v := benchVersion(f.seq, sig.Type)
			v.Sig = sig
			cs.Paths = []signature.PathVersions{{Path: "iso.part", Versions: []signature.Version{v}}}
			f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
		}
		f.wait(candidateTime - time.Second)
		if got := f.StagedCandidates(wanted, 9); len(got) != 1 || got[0].Path != "iso.part" {
			t.Fatalf("the candidates are %v", got)
		}
		if end(f); len(f.fetcher.batchUse) > 0 {
			t.Errorf("%s: it is still in staging", name)
		}
	}
}
