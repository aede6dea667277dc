package index

import (
	"github.com/clsync/clsync/signature"
)

// A JournalEntry says what an apply is about to make true of a path. It is durable
// before the apply begins, and cleared when what the disk shows is in the record.
// There is one per path; a later one takes its place.
type JournalEntry struct {
	Path         signature.Path
	Target       signature.Signature // what the disk is to show
	Version      signature.Version   // the version it stands for; may be none
	Form         signature.Form
	KeepsNothing bool // nothing that the apply displaces is to be kept
}

// spare is written as the links of a stat mark, of which an entry has no other use.
// Earlier programs wrote none and pass over it: the format stays.
const spare = 1

func encodeEntry(e JournalEntry) []byte {
	r := signature.Record{Applied: signature.Applied{Version: e.Version, Form: e.Form}, OnDisk: e.Target}
	if e.KeepsNothing {
		r.Stat.Links = spare
	}
	return signature.EncodeRecord(r)
}

func decodeEntry(p signature.Path, b []byte) (JournalEntry, error) {
	r, err := signature.DecodeRecord(p, b)
	return JournalEntry{Path: p, Target: r.OnDisk, Version: r.Applied.Version, Form: r.Applied.Form, KeepsNothing: r.Stat.Links == spare}, err
}
