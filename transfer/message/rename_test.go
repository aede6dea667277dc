package message_test

import (
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

func TestRenameIsDecoded(t *testing.T) {
	for name, change := range map[string]func(m *message.Rename){
		"":                    func(*message.Rename) {},
		"to itself":           func(m *message.Rename) { m.To = m.From },
		"into itself":         func(m *message.Rename) { m.To = "a/b/c" },
		"over its folder":     func(m *message.Rename) { m.To = "a" },
		"out of the tree":     func(m *message.Rename) { m.To = "../c" },
		"into our own folder": func(m *message.Rename) { m.To = signature.Private + "/c" },
		"of no path":          func(m *message.Rename) { m.Paths = 0 },
		"of too many":         func(m *message.Rename) { m.Paths = signature.MaxRenamed + 1 },
		"after a gap":         func(m *message.Rename) { m.First.Seq++ },
		"beyond the last seq": func(m *message.Rename) { m.First.Seq, m.Since[m.First.Actor] = signature.MaxSeq, signature.MaxSeq-1 },
	} {
		first := signature.Dot{Actor: signature.Actor{Node: signature.NodeID{1}, Incarnation: 2}, Seq: 8}
		m := message.Rename{Tree: "www", ID: 3, Since: signature.VersionVector{first.Actor: 7},
			From: "a/b", To: "c", First: first, Paths: 2, Sum: signature.Sum{4, 5}, Stamp: 6, Floor: -7}
		change(&m)
		if got, err := message.DecodeRename(m.Encode()); (err == nil) != (name == "") || err == nil && got.Rename != m.Rename {
			t.Errorf("a rename %s: %+v, %v", name, got, err)
		}
	}
}
