package classic

import (
	"slices"
	"testing"

	"github.com/clsync/clsync/node/classic/handler"
)

// A handler that compares the number of the event gets those of inotify, one by one.
func TestSingly(t *testing.T) {
	for _, tt := range []struct {
		what  string
		found found
		moved bool
		want  []uint32
	}{
		{"write", found{Mask: 10}, false, []uint32{2, 8}},
		{"new file", found{Mask: 266}, false, []uint32{256, 2, 8}},
		{"renamed to", found{Mask: 266}, true, []uint32{128}},
		{"renamed over", found{Mask: 10}, true, []uint32{128}},
		{"renamed from", found{Mask: 512, Deleted: true}, true, []uint32{64}},
		{"folder renamed from", found{Mask: 512 | handler.Folder, Deleted: true}, true, []uint32{64 | handler.Folder}},
		{"made and deleted", found{Mask: 266 | 512, Deleted: true}, false, []uint32{512}},
		{"chmod of a folder", found{Mask: 4 | handler.Folder}, false, []uint32{1073741828}},
		{"nothing known", found{}, false, []uint32{0}},
	} {
		fs := []found{tt.found}
		if tt.moved {
			markRenamed(fs, "")
		}
		var got []uint32
		for _, c := range splitEvents([]handler.Change{fs[0].Change}, false) {
			got = append(got, c.Mask)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: %d", tt.what, got)
		}
		if one := splitEvents([]handler.Change{fs[0].Change}, true); len(one) != 1 {
			t.Errorf("%s: by a signature that is %d changes", tt.what, len(one))
		}
	}
}
