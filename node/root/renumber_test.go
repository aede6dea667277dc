package root

import (
	"io/fs"
	"testing"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

func TestRenumbering(t *testing.T) {
	type stats = map[signature.Path]signature.Stat
	at := func(dev, ino uint64, ctime int64) signature.Stat {
		return signature.Stat{Dev: dev, Ino: ino, CTime: ctime}
	}
	for name, c := range map[string]struct{ index, disk, want stats }{
		"a subvolume gets the former number of its clone": {
			index: stats{"a/f": at(45, 7, 1), "b/f": at(46, 7, 1), "c/f": at(50, 7, 1)},
			disk:  stats{"a/f": at(46, 7, 1), "b/f": at(47, 7, 1), "c/f": at(50, 7, 1)},
			want:  stats{"a/f": at(46, 7, 1), "b/f": at(47, 7, 1), "c/f": at(50, 7, 1)},
		},
		"files have changed meanwhile": {
			index: stats{"gone": at(1, 7, 1), "edited": at(1, 8, 1), "same": at(1, 9, 1)},
			disk:  stats{"edited": at(2, 8, 5), "same": at(2, 9, 1)},
			want:  stats{"gone": at(2, 7, 1), "edited": at(2, 8, 1), "same": at(2, 9, 1)},
		},
		"the disk has cut its only file short": {
			index: stats{"log": {Dev: 1, Ino: 7, CTime: 1, Size: 9}},
			disk:  stats{"log": {Dev: 2, Ino: 7, CTime: 1, Size: 4}},
			want:  stats{"log": {Dev: 2, Ino: 7, CTime: 1, Size: 9}},
		},
		"a copy": {
			index: stats{"a": at(1, 7, 1), "a2": at(1, 7, 1), "single": at(1, 8, 1), "split": at(1, 9, 1), "split2": at(1, 9, 1), "z": at(1, 10, 1), "z2": at(1, 10, 1)},
			disk:  stats{"a": at(1, 10, 5), "a2": at(1, 10, 5), "single": at(1, 20, 5), "split": at(1, 21, 5), "split2": at(1, 22, 5), "z": at(1, 7, 5), "z2": at(1, 7, 5)},
			want:  stats{"a": at(1, 10, 1), "a2": at(1, 10, 1), "single": at(1, 8, 1), "split": at(1, 9, 1), "split2": at(1, 9, 1), "z": at(1, 7, 1), "z2": at(1, 7, 1)},
		},
		"a link that a user has replaced is no copy": {
			index: stats{"a": at(1, 7, 1), "a2": at(1, 7, 1), "same": at(1, 8, 1)},
			disk:  stats{"a": at(1, 10, 5), "a2": at(1, 10, 5), "same": at(1, 8, 1)},
			want:  stats{"a": at(1, 7, 1), "a2": at(1, 7, 1), "same": at(1, 8, 1)},
		},
	} {
		t.Run(name, func(t *testing.T) {
			ix, err := index.Open(t.TempDir(), index.Proof{BootID: "boot"})
			if err != nil {
				t.Fatal(err)
			}
			defer ix.Close()
			for p, m := range c.index {
				ix.Put(signature.Record{Path: p, Applied: signature.Applied{Form: signature.Local}, OnDisk: signature.Signature{Type: signature.Fifo}, Stat: m})
			}
			replica.New(replica.Config{}, ix, replica.Start{}).Renumber(findRenumbering(ix, func(p signature.Path) (signature.Stat, error) {
				if m, ok := c.disk[p]; ok {
					return m, nil
				}
				return signature.Stat{}, fs.ErrNotExist
			}))
			for p, want := range c.want {
				if r, _ := ix.Get(p); r.Stat != want {
					t.Errorf("%s has %+v, want %+v", p, r.Stat, want)
				}
			}
		})
	}
}
