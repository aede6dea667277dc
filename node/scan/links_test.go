package scan

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

func TestMayShareHash(t *testing.T) {
	fresh := signature.Stat{CTime: 7, Ino: 1, Size: linkedFrom, Mode: unix.S_IFREG, Links: 2, Inspected: int64(time.Hour)}
	with := func(change func(*signature.Stat)) signature.Stat {
		m := fresh
		change(&m)
		return m
	}
	for name, c := range map[string]struct {
		indexed, fresh signature.Stat
		want           bool
	}{
		"a new name":        {signature.Stat{}, fresh, true},
		"another ctime":     {with(func(m *signature.Stat) { m.CTime-- }), fresh, true},
		"not settled":       {with(func(m *signature.Stat) { m.Inspected = m.CTime }), fresh, true},
		"unchanged":         {fresh, fresh, false},
		"after a power cut": {with(func(m *signature.Stat) { m.Inspected = 0 }), fresh, false},
		"one name":          {signature.Stat{}, with(func(m *signature.Stat) { m.Links = 1 }), false},
		"a folder":          {signature.Stat{}, with(func(m *signature.Stat) { m.Mode = unix.S_IFDIR }), false},
	} {
		if got := mayShareHash(replica.InspectTask{Stat: c.indexed}, c.fresh); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestOnlySettledHashesAreShared_I2(t *testing.T) {
	found := signature.Inspection{
		Sig:  signature.Signature{Type: signature.File, Hash: signature.EmptyHash},
		Stat: signature.Stat{CTime: 7, Links: 2, Inspected: 8},
	}
	l := linkHashes{}
	if l.note(found); l.has(found.Stat) {
		t.Error("a write in the same tick would go unnoticed")
	}
	found.Stat.Inspected = int64(time.Hour)
	if l.note(found); !l.has(found.Stat) {
		t.Error("a settled hash is not shared")
	}
}
