package index

import (
	"github.com/clsync/clsync/signature"
)

// spare is written as the links of a stat mark, of which an entry has no other use.
// Earlier programs wrote none and pass over it: the format stays.
const spare = 1

func encodeEntry(e signature.JournalEntry) []byte {
	r := signature.Record{Applied: signature.Applied{Version: e.Version, Form: e.Form}, OnDisk: e.Target}
	if e.KeepsNothing {
		r.Stat.Links = spare
	}
	return signature.EncodeRecord(r)
}

func decodeEntry(p signature.Path, b []byte) (signature.JournalEntry, error) {
	r, err := signature.DecodeRecord(p, b)
	return signature.JournalEntry{Path: p, Target: r.OnDisk, Version: r.Applied.Version, Form: r.Applied.Form, KeepsNothing: r.Stat.Links == spare}, err
}
