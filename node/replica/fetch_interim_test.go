package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// outrun has a fetch of f take some time, during which further versions arrive.
func outrun(t *testing.T, takes time.Duration, meanwhile func(*bench), next ...signature.Signature) *bench {
	b := newBench(t)
	b.receive(1, map[signature.Path]signature.Version{"f": othersVersion(1, file("one", 0o644))})
	task := *b.fetch
	b.fetch, b.now = nil, b.now.Add(takes)
	for i, s := range next {
		b.receive(uint64(i+2), map[signature.Path]signature.Version{"f": othersVersion(uint64(i+2), s)})
	}
	if meanwhile != nil {
		meanwhile(b)
	}
	b.step(Fetched{Batch: task.Batch, Items: []FetchedItem{{FetchItem: task.Items[0], Outcome: Got}}})
	return b
}

func (b *bench) appliesInterim() bool {
	return len(b.apply) == 1 && b.apply[0].Target == file("one", 0o644)
}

func TestInterimVersionIsApplied_I12(t *testing.T) {
	for _, end := range []string{"done", "crash", "failure"} {
		b := outrun(t, time.Minute, nil, file("two", 0o644), file("three", 0o644))
		if !b.appliesInterim() || b.fetch != nil {
			t.Fatalf("applies %+v, fetches %+v", b.apply, b.fetch)
		}
		switch end {
		case "done":
			b.put("f", b.apply[0].Target, 7, 1)
			b.did(Done)
		case "crash":
			b.put("f", b.apply[0].Target, 7, 1)
			b.restart()
			b.step(HeadIn{ID: other.Node, Known: b.Known().Clone(), Applied: b.Known().Clone()})
		case "failure":
			b.did(Busy)
		}
		b.wait(5 * time.Second)
		b.made(0, end)
		if b.fetch == nil || b.fetch.Items[0].Hash != hashOf("three") || end == "done" && !b.fetch.Items[0].Basis {
			t.Errorf("%s: fetches %+v", end, b.fetch)
		}
		if b.Applied()[other] >= 3 {
			t.Errorf("%s: the latest version counts as applied", end)
		}
	}
}

func TestNoInterimVersion_I5(t *testing.T) {
	two := file("two", 0o644)
	edit := func(b *bench) {
		b.put("f", but(file("mine", 0o644), func(s *signature.Signature) { s.MTime = 1 }), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"f"}})
	}
	link := func(b *bench) {
		b.receive(3, map[signature.Path]signature.Version{"g": grouped(3, two, signature.Dot{Actor: other, Seq: 2})})
	}
	for name, b := range map[string]*bench{
		"a fast link":             outrun(t, time.Millisecond, nil, two),
		"made private":            outrun(t, time.Minute, nil, two, file("two", 0o600)),
		"deleted, and made again": outrun(t, time.Minute, nil, two, signature.Signature{Type: signature.Absent}, two),
		"emptied":                 outrun(t, time.Minute, nil, file("", 0o644)),
		"edited here":             outrun(t, time.Minute, edit, two),
		"linked":                  outrun(t, time.Minute, link, two),
	} {
		if b.appliesInterim() {
			t.Errorf("%s: the superseded version is applied", name)
		}
	}
}

// A chmod of an interim version must not bring its old content back.
func TestInterimVersionIsABase_I5(t *testing.T) {
	b := newBench(t)
	for i, content := range []string{"one", "two"} {
		known := signature.VersionVector{other: uint64(i + 1)}
		b.step(HeadIn{ID: other.Node, Known: known, Applied: known})
		b.receive(known[other], map[signature.Path]signature.Version{"f": othersVersion(known[other], file(content, 0o644))})
	}
	b.now = b.now.Add(time.Hour)
	b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got}}})
	b.put("f", file("one", 0o644), 7, 1)
	b.did(Done)
	b.wait(time.Second)
	b.put("f", file("one", 0o600), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	r := b.get("f")
	winner, _ := b.targetOf(r)
	if got := b.conflicts.rule(r, winner).sig.Bare(); got != file("two", 0o600) {
		t.Errorf("merged to %+v", got)
	}
}

func TestInterimVersionKeepsAnUnsentChange_I2_I12(t *testing.T) {
	b := newBench(t)
	b.cfg.ReceiveOnly = true
	b.put("f", file("mine", 0o644), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	for i, content := range []string{"one", "two"} {
		b.receive(uint64(i+1), map[signature.Path]signature.Version{"f": othersVersion(uint64(i+1), file(content, 0o644))})
	}
	b.wait(2 * time.Second)
	b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got}}})
	if !b.appliesInterim() || b.apply[0].Keep == nil {
		t.Errorf("applies %+v", b.apply)
	}
}
