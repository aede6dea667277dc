package classic

import "github.com/clsync/clsync/node/classic/handler"

// Handlers of the modes simple and shell go by the numbers of inotify's events, which say more than
// two looks do: that a file came or went by a rename.
const (
	movedFrom = 0x40
	movedTo   = 0x80
)

// renamed gives what was found at p the number of a rename.
func renamed(fs []found, p string) {
	for i := range fs {
		f := &fs[i]
		switch {
		case f.Path != p:
		case f.Gone:
			f.Mask = movedFrom | f.Mask&handler.Folder
		case f.Mask&(handler.Create|handler.Modify) != 0:
			f.Mask = movedTo | f.Mask&handler.Folder
		}
	}
}

// singly makes a change of each event that a mask holds, in the order in which they happen, for
// handlers that compare the number. Of what has gone only that is told. first tells that a
// signature decides what is a change: none of them makes another one.
func singly(cs []handler.Change, first bool) []handler.Change {
	out := make([]handler.Change, 0, len(cs))
	for _, c := range cs {
		events := []uint32{handler.Delete, movedFrom, handler.Create, movedTo, handler.Modify, handler.Attrib, handler.CloseWrite}
		if c.Gone {
			events = events[:2]
		}
		told := false
		for _, e := range events {
			if c.Mask&e == 0 || told && (first || c.Gone) {
				continue
			}
			one := c
			one.Mask = e | c.Mask&handler.Folder
			out, told = append(out, one), true
		}
		if !told {
			out = append(out, c)
		}
	}
	return out
}
