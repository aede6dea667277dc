package check

import (
	"testing"

	"github.com/clsync/clsync/signature"
)

func TestFindingOutlivesADeviceNumber(t *testing.T) {
	r := signature.Record{Stat: signature.Stat{Dev: 1, Ino: 7, CTime: 5}}
	found := corruptedFile{Stat: r.Stat, Hash: make([]byte, len(r.OnDisk.Hash.Sum))}
	if r.Stat.Dev++; !found.matches(r) {
		t.Error("a corrupted file is forgotten after a reboot")
	}
	if r.Stat.CTime++; found.matches(r) {
		t.Error("a file counts as corrupted after it was written again")
	}
}
