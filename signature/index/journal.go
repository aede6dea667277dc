package index

import (
	"github.com/clsync/clsync/signature"
)

// A journal entry is stored as a record, with KeepsNothing in the otherwise unused
// Stat.Links. Earlier releases write zero there and ignore it, so the format is unchanged.
const keepsNothing = 1

func encodeEntry(e signature.JournalEntry) []byte {
	r := signature.Record{Applied: signature.Applied{Version: e.Version, Form: e.Form}, OnDisk: e.Target}
	if e.KeepsNothing {
		r.Stat.Links = keepsNothing
	}
	return signature.EncodeRecord(r)
}

func decodeEntry(p signature.Path, b []byte) (signature.JournalEntry, error) {
	r, err := signature.DecodeRecord(p, b)
	return signature.JournalEntry{Path: p, Target: r.OnDisk, Version: r.Applied.Version, Form: r.Applied.Form, KeepsNothing: r.Stat.Links == keepsNothing}, err
}
