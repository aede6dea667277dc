package message_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/wire"
	"github.com/clsync/clsync/transfer/message"
)

func drawActor(t *rapid.T) (a signature.Actor) {
	copy(a.Node[:], rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "node"))
	a.Incarnation = rapid.Uint64().Draw(t, "incarnation")
	return a
}

func drawDot(t *rapid.T) signature.Dot {
	return signature.Dot{Actor: drawActor(t), Seq: rapid.Uint64Range(1, signature.MaxSeq).Draw(t, "seq")}
}

func drawKnowledge(t *rapid.T) signature.VersionVector {
	k := signature.VersionVector{}
	for range rapid.IntRange(0, 5).Draw(t, "actors") {
		k[drawActor(t)] = rapid.Uint64Range(0, signature.MaxSeq).Draw(t, "seq")
	}
	return k
}

// drawWithin draws what k covers.
func drawWithin(t *rapid.T, k signature.VersionVector) signature.VersionVector {
	o := signature.VersionVector{}
	for _, a := range k.Actors() {
		if rapid.Bool().Draw(t, "names it") {
			o[a] = rapid.Uint64Range(0, k[a]).Draw(t, "seq")
		}
	}
	return o
}

func drawTree(t *rapid.T) string {
	return rapid.StringMatching(`[A-Za-z0-9_][A-Za-z0-9._-]{0,63}`).Draw(t, "tree")
}

func drawPath(t *rapid.T) signature.Path {
	s := rapid.SliceOfN(rapid.Byte(), 1, 40).Draw(t, "path")
	p, err := signature.ParsePath(string(s))
	if err != nil {
		return signature.Path(fmt.Sprintf("p%x", s))
	}
	return p
}

func drawVersion(t *rapid.T) signature.Version {
	v := signature.Version{Dot: drawDot(t), Stamp: rapid.Int64().Draw(t, "stamp")}
	facts := func() signature.Metadata {
		return signature.Metadata{
			Mode: rapid.Uint32Range(0, 0o7777).Draw(t, "mode"), UID: rapid.Uint32().Draw(t, "uid"), GID: rapid.Uint32().Draw(t, "gid"),
			MTime:  rapid.Int64().Draw(t, "mtime"),
			Xattrs: signature.EncodeXattrs([]signature.Xattr{{Name: "user.x", Value: rapid.StringN(0, 9, 30).Draw(t, "value")}}),
		}
	}
	switch v.Sig.Type = rapid.SampledFrom([]signature.Type{signature.Absent, signature.File, signature.Folder, signature.Symlink, signature.BlockDevice}).Draw(t, "type"); v.Sig.Type {
	case signature.Absent:
		v.Sig.FormerFolder = signature.FormerFolder{Set: true, Metadata: facts()}
	case signature.File:
		v.Sig.Metadata, v.Sig.Size = facts(), rapid.Int64Min(0).Draw(t, "size")
		v.Sig.Hash.Algorithm = signature.SHA256
		v.Sig.Group = drawDot(t)
	case signature.Symlink:
		v.Sig.Metadata, v.Sig.Target = facts(), "x"+rapid.StringMatching(`[^\x00]{0,20}`).Draw(t, "target")
		v.Sig.Mode = 0
	case signature.BlockDevice:
		v.Sig.Metadata, v.Sig.Rdev = facts(), rapid.Uint64().Draw(t, "rdev")
	default:
		v.Sig.Metadata = facts()
	}
	return v
}

func drawListing(t *rapid.T) signature.PathVersions {
	l := signature.PathVersions{Path: drawPath(t)}
	seen := map[signature.Dot]bool{}
	for range rapid.IntRange(1, 4).Draw(t, "versions") {
		if v := drawVersion(t); !seen[v.Dot] {
			seen[v.Dot] = true
			l.Versions = append(l.Versions, v)
		}
	}
	signature.SortVersions(l.Versions)
	return l
}

// What is written is read back as it was.
func TestRoundTrips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		same := func(want, got any, err error) {
			t.Helper()
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%v:\n got %+v\nwant %+v", err, got, want)
			}
		}
		tree, batch := drawTree(t), rapid.Uint64().Draw(t, "batch")
		known := drawKnowledge(t)
		h := message.Head{Tree: tree, Known: known, Applied: drawWithin(t, known), Digest: signature.Sum{rapid.Uint64().Draw(t, "digest"), 7}, ReceiveOnly: rapid.Bool().Draw(t, "ro"), Begin: rapid.Bool().Draw(t, "begin"),
			Braked: rapid.Uint64Range(0, 1<<40).Draw(t, "braked"), Incarnation: rapid.Uint64().Draw(t, "incarnation")}
		h2, err := message.DecodeHead(h.Encode())
		same(h, h2, err)
		for a := range h.Known {
			h.Applied[a] = h.Known[a] + 1
			if _, err := message.DecodeHead(h.Encode()); !errors.Is(err, wire.ErrFrame) {
				t.Fatalf("a head that has landed what it does not know: %v", err)
			}
		}
		a := message.Ack{Tree: tree, Changeset: batch}
		a2, err := message.DecodeAck(a.Encode())
		same(a, a2, err)
		w := message.Want{Tree: tree, Batch: batch, Lane: rapid.Uint8Range(0, message.MaxLane).Draw(t, "lane"), Inline: rapid.Int64Range(0, message.MaxInline).Draw(t, "inline")}
		if w.Inline > 0 {
			w.PatchFile = rapid.Int64Range(0, message.MaxPatchFile).Draw(t, "patch file")
		}
		for i := range rapid.IntRange(1, 5).Draw(t, "items") {
			it := message.Item{Path: drawPath(t) + signature.Path(fmt.Sprint(i)), Dot: drawDot(t), Size: rapid.Int64Min(0).Draw(t, "size")}
			it.Hash = signature.Hash{Algorithm: signature.SHA256, Sum: [32]byte{byte(i)}}
			if w.Inline > 0 && rapid.Bool().Draw(t, "basis") {
				it.Basis = blocks.ID{Prefix: rapid.Uint64().Draw(t, "prefix"), Size: rapid.Int64Min(1).Draw(t, "its size")}
			}
			if w.Inline > 0 && rapid.Bool().Draw(t, "has a former") {
				it.Former = blocks.ID{Prefix: rapid.Uint64().Draw(t, "former"), Size: rapid.Int64Min(1).Draw(t, "former size")}
			}
			w.Items = append(w.Items, it)
		}
		w2, err := message.DecodeWant(w.Encode())
		same(w, w2, err)
		d := message.Done{Tree: tree, Batch: batch, Answers: []message.Answer{message.Sealed, message.NotHere, message.Failed}}
		d2, err := message.DecodeDone(d.Encode())
		same(d, d2, err)
		p := message.Push{Tree: tree, Batch: batch, Lane: 1, Argv: []string{"batch", "", "\xff \x00"}}
		p2, err := message.DecodePush(p.Encode())
		same(p, p2, err)
		sums := message.Sums{Tree: tree, Sums: &signature.Sums{5: {batch, 1}, signature.Leaves - 1: {2, batch}}}
		sums2, err := message.DecodeSums(sums.Encode())
		same(sums, sums2, err)
		df := message.Differ{Tree: tree, Leaves: signature.LeafSet{1: 0xff}, Empty: signature.LeafSet{1: byte(batch)}}
		df2, err := message.DecodeDiffer(df.Encode())
		same(df, df2, err)
		df.Empty[2] = 1
		if _, err := message.DecodeDiffer(df.Encode()); !errors.Is(err, wire.ErrFrame) {
			t.Fatalf("a leaf that is empty and does not differ: %v", err)
		}
		q := message.Ask{Tree: tree, ID: batch, Verb: message.Applied, Unit: string(drawPath(t)), Timeout: time.Second, Known: drawKnowledge(t)}
		q2, err := message.DecodeAsk(q.Encode())
		same(q, q2, err)
		r := message.Reply{Tree: tree, ID: batch, Yes: rapid.Bool().Draw(t, "yes"), Text: "because"}
		r2, err := message.DecodeReply(r.Encode())
		same(r, r2, err)
		for _, b := range [][]byte{h.Encode(), a.Encode(), w.Encode(), d.Encode(), p.Encode(), sums.Encode(), df.Encode(), q.Encode(), r.Encode()} {
			name, err := message.TreeOf(b)
			same(tree, name, err)
		}
	})
}

// A changeset comes out of its pages as it went in, and every page fits into a frame.
func TestPages(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var in []signature.PathVersions
		one := drawListing(t)
		for i := range rapid.SampledFrom([]int{0, 1, 2, 3, 4, 8000}).Draw(t, "listings") {
			one.Path = signature.Path(fmt.Sprintf("%06d", i))
			in = append(in, one)
		}
		k := drawKnowledge(t)
		pruned, since := drawWithin(t, k), drawWithin(t, k)
		var whole *signature.LeafSet
		if rapid.Bool().Draw(t, "whole") {
			whole = &signature.LeafSet{9: 1}
		}
		var units, told []signature.UnitState
		for i := range rapid.SampledFrom([]int{0, 1, 5000}).Draw(t, "units") {
			units = append(units, signature.UnitState{Name: fmt.Sprint("unit", i), Split: signature.Split{Found: signature.VersionVector{}}})
		}
		var out []signature.PathVersions
		pages, ended := uint64(0), false
		err := message.Pages("tree", 9, signature.Changeset{Paths: in, Known: k, Whole: whole, Pruned: pruned, Since: since, Units: units}, func(b []byte) error {
			p, err := message.DecodeChangesetPage(b)
			if err != nil || ended || p.Page != pages || p.ID != 9 || len(b) > 1<<20 {
				t.Fatalf("page %d of %d bytes: %+v, %v", pages, len(b), p.Page, err)
			}
			pages++
			out, told = append(out, p.Paths...), append(told, p.Units...)
			if ended = p.Last; ended && !(p.Known.Equal(k) && p.Pruned.Equal(pruned) && p.Since.Equal(since) && reflect.DeepEqual(p.Whole, whole)) {
				t.Fatal("knowledge or leaves differ")
			}
			return nil
		})
		if err != nil || !ended || len(out) != len(in) || len(in) > 0 && !reflect.DeepEqual(in, out) {
			t.Fatalf("%d listings in, %d out, ended %v: %v", len(in), len(out), ended, err)
		}
		if !reflect.DeepEqual(units, told) {
			t.Fatalf("%d units in, %d out", len(units), len(told))
		}
	})
	beyond := signature.Changeset{Known: signature.VersionVector{{Incarnation: 1}: 7}, Pruned: signature.VersionVector{{Incarnation: 1}: 8}}
	if err := message.Pages("tree", 1, beyond, func(b []byte) error { _, err := message.DecodeChangesetPage(b); return err }); !errors.Is(err, wire.ErrFrame) {
		t.Errorf("a floor of what the cut does not know: %v", err)
	}
	broken := errors.New("broken")
	if err := message.Pages("tree", 1, signature.Changeset{}, func([]byte) error { return broken }); !errors.Is(err, broken) {
		t.Error(err)
	}
}

// The largest record and the largest version vectors do not fit into one frame:
// the end then has a page of its own.
func TestTheGreatestChangesetFitsIntoFrames_I12(t *testing.T) {
	k := signature.VersionVector{}
	for i := range uint64(signature.MaxActors) {
		k[signature.Actor{Node: signature.NodeID{0xff}, Incarnation: 1<<63 + i}] = signature.MaxSeq
	}
	some := signature.EncodeXattrs([]signature.Xattr{{Name: "user.a", Value: strings.Repeat("x", 60<<10)}, {Name: "user.b", Value: strings.Repeat("x", 60<<10)}})
	great := signature.PathVersions{Path: "p"}
	for i := range 5 {
		great.Versions = append(great.Versions, signature.Version{
			Dot: signature.Dot{Actor: signature.Actor{Incarnation: 1}, Seq: uint64(9 - i)}, Stamp: int64(9 - i),
			Sig: signature.Signature{Type: signature.Folder, Metadata: signature.Metadata{Xattrs: some}},
		})
	}
	for _, paths := range [][]signature.PathVersions{nil, {great}} {
		pages, listed := 0, 0
		var last message.ChangesetPage
		err := message.Pages(strings.Repeat("t", 64), 1<<63, signature.Changeset{Paths: paths, Known: k, Pruned: k, Since: k, Whole: &signature.LeafSet{1}}, func(b []byte) error {
			if len(b) > 1<<20 {
				t.Errorf("page of %d bytes", len(b))
			}
			p, err := message.DecodeChangesetPage(b)
			pages, listed, last = pages+1, listed+len(p.Paths), p
			return err
		})
		if err != nil || pages != len(paths)+1 || listed != len(paths) || !last.Last || !last.Since.Equal(k) {
			t.Errorf("%d pages, %d listed, last %v: %v", pages, listed, last.Last, err)
		}
	}
}

func TestTreeNames(t *testing.T) {
	for _, good := range []string{"a", "www", "etc-1.x_y", "_", "0"} {
		if !message.TreeName(good) {
			t.Errorf("%q refused", good)
		}
	}
	for _, bad := range []string{"", ".", "..", ".a", "-a", "a/b", "a b", "a\x00", "é", string(bytes.Repeat([]byte("a"), 65))} {
		if message.TreeName(bad) {
			t.Errorf("%q accepted", bad)
		}
		if _, err := message.DecodeAck((message.Ack{Tree: bad}).Encode()); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// What a page may not be.
func TestBadPages(t *testing.T) {
	l, k := documented()
	var leaves []byte
	var pruned, since signature.VersionVector
	var units []signature.UnitState
	page := func(last bool, k signature.VersionVector, ls ...signature.PathVersions) []byte {
		w := wire.NewWriter()
		w.Array(10)
		w.String("tree")
		w.Uint(1)
		w.Uint(0)
		w.Bool(last)
		w.Array(len(ls))
		for _, l := range ls {
			signature.WritePathVersions(w, l)
		}
		signature.WriteVersionVector(w, k)
		w.Bytes(leaves)
		signature.WriteVersionVector(w, pruned)
		signature.WriteVersionVector(w, since)
		w.Array(len(units))
		for _, u := range units {
			signature.WriteUnitState(w, u)
		}
		return w.Frame()
	}
	for name, b := range map[string][]byte{
		"no version":      page(true, k, signature.PathVersions{Path: "p"}),
		"early knowledge": page(false, k, l),
		"empty":           page(false, nil),
		"above":           page(true, k, signature.PathVersions{Path: "../p", Versions: l.Versions}),
		"own folder":      page(true, k, signature.PathVersions{Path: ".clsync/p", Versions: l.Versions}),
		"twice":           page(true, k, signature.PathVersions{Path: "p", Versions: append(l.Versions, l.Versions...)}),
		"more":            append(page(true, k, l), 0),
	} {
		if p, err := message.DecodeChangesetPage(b); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("%s: %+v, %v", name, p, err)
		}
	}
	for _, leaves = range [][]byte{{1}, make([]byte, 511), make([]byte, 513)} {
		if _, err := message.DecodeChangesetPage(page(true, k, l)); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("leaves in %d bytes: %v", len(leaves), err)
		}
	}
	leaves = make([]byte, 512)
	if _, err := message.DecodeChangesetPage(page(false, nil, l)); !errors.Is(err, wire.ErrFrame) {
		t.Errorf("leaves before the last page: %v", err)
	}
	leaves, pruned = nil, k
	if _, err := message.DecodeChangesetPage(page(false, nil, l)); !errors.Is(err, wire.ErrFrame) {
		t.Errorf("a floor before the last page: %v", err)
	}
	pruned, since = nil, k
	if _, err := message.DecodeChangesetPage(page(false, nil, l)); !errors.Is(err, wire.ErrFrame) {
		t.Errorf("what it is made since before the last page: %v", err)
	}
	if _, err := message.DecodeChangesetPage(page(true, nil, l)); !errors.Is(err, wire.ErrFrame) {
		t.Errorf("made since what it does not know: %v", err)
	}
	since = nil
	if _, err := message.DecodeChangesetPage(page(false, nil, l)); err != nil {
		t.Error(err)
	}
	units = []signature.UnitState{{Name: "c1"}}
	if _, err := message.DecodeChangesetPage(page(false, nil)); err != nil {
		t.Error(err)
	}
	units[0].Name = "../c1"
	if _, err := message.DecodeChangesetPage(page(false, nil)); !errors.Is(err, wire.ErrFrame) {
		t.Errorf("a unit outside the tree: %v", err)
	}
}
