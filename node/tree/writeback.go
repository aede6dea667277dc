package tree

import (
	"errors"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// logWritebackErrors logs the first path of an event that the disk has failed to store. The next try succeeds, so status
// would hardly show it. And the kernel tells only the first who asks: a program that opens its file later is not told.
func (t *Tree) logWritebackErrors(now time.Time, ev replica.Event) {
	note := func(p signature.Path, err error, consequence string) {
		if errors.Is(err, signature.ErrWriteback) && t.writebackErrors.isNew(now, err) {
			t.Log.Error("a write has failed; look after the disk and the storage beneath it (dmesg, lvs). "+consequence, "path", p.Quote(), "err", err)
		}
	}
	switch ev := ev.(type) {
	case replica.Inspected:
		for _, r := range ev.Results {
			note(r.Task.Path, r.Found.Err, "Programs may not have been told; check what they wrote: clsync verify --deep")
		}
	case replica.Applied:
		for _, r := range ev.Results {
			note(r.Task.Path, r.Err, "The change is fetched again")
		}
	}
}
