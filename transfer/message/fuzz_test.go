package message_test

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/transfer/message"
)

// again fails the fuzz target where what was accepted is not what it says: written
// out and read again it must be accepted, and give the same bytes.
func again[T any](t *testing.T, b []byte, decode func([]byte) (T, error), encode func(T) []byte) {
	m, err := decode(b)
	if err != nil {
		return
	}
	once := encode(m)
	if len(once) > len(b) {
		t.Fatalf("%x is written as %x, which is longer", b, once)
	}
	m, err = decode(once)
	if err != nil {
		t.Fatalf("%x is refused: %v", once, err)
	}
	if twice := encode(m); string(twice) != string(once) {
		t.Fatalf("%x is written as %x", once, twice)
	}
}

func FuzzHead(f *testing.F) {
	_, k := documented()
	f.Add(message.Head{Tree: "www", Known: k, Applied: k, Begin: true}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeHead, message.Head.Encode) })
}

func FuzzCutPage(f *testing.F) {
	l, k := documented()
	if err := message.Pages("www", 1, signature.Changeset{Paths: []signature.PathVersions{l, l}, Known: k, Runs: []signature.Run{{Unit: "c1", Point: k}}}, func(b []byte) error { f.Add(b); return nil }); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := message.DecodeChangesetPage(b)
		if err != nil {
			return
		}
		for _, l := range p.Paths {
			if _, err := signature.ParsePath(string(l.Path)); err != nil || len(l.Versions) == 0 {
				t.Fatalf("accepted %q with %d versions: %v", l.Path, len(l.Versions), err)
			}
		}
	})
}

func FuzzOffer(f *testing.F) {
	f.Add(message.Offer{Tree: "www", Contents: [][]byte{[]byte("one"), []byte("two")}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeOffer, message.Offer.Encode) })
}

func FuzzAck(f *testing.F) {
	f.Add(message.Ack{Tree: "www", Changeset: 1, Budget: 100}.Encode())
	f.Add(message.Ack{Tree: "www", Changeset: 1}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeAck, message.Ack.Encode) })
}

func FuzzWant(f *testing.F) {
	l, _ := documented()
	v := l.Versions[0]
	f.Add(message.Want{Tree: "www", Batch: 1, Lane: 3, Inline: 9, PatchFile: 99, Items: []message.Item{{Path: l.Path, Size: 6, Basis: blocks.ID{Prefix: 7, Size: 2}}}}.Encode())
	f.Add(message.Want{Tree: "www", Batch: 1, Lane: 1, Items: []message.Item{{Path: l.Path, Dot: v.Dot, Hash: v.Sig.Hash, Size: 6}}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeWant, message.Want.Encode) })
}

func FuzzDone(f *testing.F) {
	f.Add(message.Done{Tree: "www", Batch: 1, Answers: []message.Answer{message.Sealed, message.NotHere}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeDone, message.Done.Encode) })
}

func FuzzPush(f *testing.F) {
	f.Add(message.Push{Tree: "www", Batch: 1, Lane: 1, Argv: []string{"batch", "rsync", "--server"}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodePush, message.Push.Encode) })
}

func FuzzSums(f *testing.F) {
	f.Add(message.Sums{Tree: "www", Sums: &signature.Sums{3: {1, 2}}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeSums, message.Sums.Encode) })
}

func FuzzDiffer(f *testing.F) {
	f.Add(message.Differ{Tree: "www", Leaves: signature.LeafSet{7: 3}, Empty: signature.LeafSet{7: 1}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeDiffer, message.Differ.Encode) })
}

func FuzzAsk(f *testing.F) {
	_, k := documented()
	f.Add(message.Ask{Tree: "www", ID: 1, Verb: message.Applied, Unit: "c1", Timeout: time.Minute, Known: k}.Encode())
	f.Add(message.Ask{Tree: "www", ID: 2, Verb: message.Start, Unit: "."}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeAsk, message.Ask.Encode) })
}

func FuzzReply(f *testing.F) {
	f.Add(message.Reply{Tree: "www", ID: 1, Text: "stands still"}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeReply, message.Reply.Encode) })
}

func FuzzDigestsReply(f *testing.F) {
	_, k := documented()
	f.Add(message.DigestsReply{Known: k, Rules: [16]byte{1}, Paths: 3, Sums: &signature.Sums{3: {1, 2}}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeDigestsReply, message.DigestsReply.Encode) })
}

func FuzzStatesAsk(f *testing.F) {
	f.Add(message.StatesAsk{OutOfSync: true}.Encode())
	f.Add(message.StatesAsk{OutOfSync: true, Unrecorded: true, Age: time.Second}.Encode())
	f.Add(message.StatesAsk{From: message.Cursor{Leaf: 5, Path: "a"}, Leaves: &signature.LeafSet{7: 3}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeStatesAsk, message.StatesAsk.Encode) })
}

func FuzzStatesReply(f *testing.F) {
	l, _ := documented()
	f.Add(message.StatesReply{Next: message.Cursor{Leaf: signature.Leaves}, More: true, Paths: 2, Bytes: 3, States: []message.PathState{
		{Path: l.Path, Sum: signature.SumOf(l), Status: 7, Why: "no room", Dot: l.Versions[0].Dot, Type: signature.File, Size: 6, MTime: 7},
	}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeStatesReply, message.StatesReply.Encode) })
}

func FuzzLeaseAsk(f *testing.F) {
	f.Add(message.LeaseAsk{Tree: "lxc", ID: 7, Verb: 2, Unit: "c1", Epoch: 5, TTL: 15 * time.Second, Members: []string{"a", "b"}}.Encode())
	f.Add(message.LeaseAsk{ID: 8, Verb: 4}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeLeaseAsk, message.LeaseAsk.Encode) })
}

func FuzzLeaseAnswer(f *testing.F) {
	f.Add(message.LeaseAnswer{ID: 7, Why: 2, Epoch: 5, Holder: signature.NodeID{1}, Left: time.Second}.Encode())
	f.Add(message.LeaseAnswer{ID: 8, Yes: true, Known: true, Adopted: []string{"a"}, Configured: []string{"a", "b"}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeLeaseAnswer, message.LeaseAnswer.Encode) })
}

func FuzzSideAsk(f *testing.F) {
	f.Add(message.SideAsk{From: []signature.NodeID{{1}, {2}}, Case: signature.Case{3}, Run: 4}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeSideAsk, message.SideAsk.Encode) })
}

func FuzzSideReply(f *testing.F) {
	f.Add(message.SideReply{Since: time.Unix(5, 6), Ran: message.RanYes, Checkpoint: time.Unix(7, 8), Lease: true, Epoch: 3, Runs: 2, Majority: message.MajorityYes}.Encode())
	f.Add(message.SideReply{}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeSideReply, message.SideReply.Encode) })
}

func FuzzPointBodies(f *testing.F) {
	f.Add(message.PointApplied.Encode())
	f.Add(message.PointReply{Waits: "2 paths", Consistent: true, Age: time.Second, Pending: 2}.Encode())
	f.Add(message.EncodeMoves([]message.Move{{When: 1, What: "claimed"}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		again(t, b, message.DecodePointStep, message.PointStep.Encode)
		again(t, b, message.DecodePointReply, message.PointReply.Encode)
		again(t, b, message.DecodeMoves, message.EncodeMoves)
	})
}

func FuzzRename(f *testing.F) {
	l, k := documented()
	next := l.Versions[0].Dot
	next.Seq++
	f.Add(message.Rename{Tree: "www", ID: 1, From: "a", To: "b/c", First: next, Paths: 3, Stamp: 5, Since: k}.Encode())
	f.Add(message.Refusal{Tree: "www", ID: 1}.Encode())
	f.Add(message.Pulse{Tree: "www", Count: 1}.Encode())
	f.Add(message.FlushAsk{ID: 1, NeverHeld: true}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		again(t, b, message.DecodeRename, message.Rename.Encode)
		again(t, b, message.DecodeRefusal, message.Refusal.Encode)
		again(t, b, message.DecodePulse, message.Pulse.Encode)
		again(t, b, message.DecodeFlushAsk, message.FlushAsk.Encode)
	})
}
