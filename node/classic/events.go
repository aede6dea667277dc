package classic

import "github.com/clsync/clsync/node/classic/handler"

// Handlers of the modes simple and shell get inotify's event numbers. These two report a rename, which
// comparing two inspections cannot reveal.
const (
	movedFrom = 0x40
	movedTo   = 0x80
)

// markRenamed gives the changes at p the event number of a rename.
func markRenamed(fs []found, p string) {
	for i := range fs {
		f := &fs[i]
		switch {
		case f.Path != p:
		case f.Deleted:
			f.Mask = movedFrom | f.Mask&handler.Folder
		case f.Mask&(handler.Create|handler.Modify) != 0:
			f.Mask = movedTo | f.Mask&handler.Folder
		}
	}
}

// markWasFolder notes in the changes at p that it was a folder, whatever it is now.
func markWasFolder(fs []found, p string) {
	for i := range fs {
		if fs[i].Path == p {
			fs[i].Mask |= handler.Folder
		}
	}
}

// splitEvents makes one change for each event in a mask, in their natural order, for handlers that
// compare the number. A deleted path gets only its deletion. With first, set for
// --modification-signature, each path gets only its first event.
func splitEvents(cs []handler.Change, first bool) []handler.Change {
	out := make([]handler.Change, 0, len(cs))
	for _, c := range cs {
		events := []uint32{handler.Delete, movedFrom, handler.Create, movedTo, handler.Modify, handler.Attrib, handler.CloseWrite}
		if c.Deleted {
			events = events[:2]
		}
		added := false
		for _, e := range events {
			if c.Mask&e == 0 || added && (first || c.Deleted) {
				continue
			}
			one := c
			one.Mask = e | c.Mask&handler.Folder
			out, added = append(out, one), true
		}
		if !added {
			out = append(out, c)
		}
	}
	return out
}
