package control

import "testing"

func TestIncarnationsAreNotedEarly(t *testing.T) {
	for used, want := range map[int]struct{ notices, problems int }{
		0: {}, 3071: {}, 3072: {notices: 1}, 3839: {notices: 1}, 3840: {problems: 1}, 4096: {problems: 1},
	} {
		var s Status
		s.noteIncarnations(Tree{Name: "data", Incarnations: used})
		if len(s.Notices) != want.notices || len(s.Problems) != want.problems {
			t.Errorf("%d are used: notices %q, problems %q", used, s.Notices, s.Problems)
		}
	}
}
