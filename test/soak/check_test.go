package soak

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

func op(node string, o Op) Line { return Line{Node: node, Op: &o} }

// view is what a node shows, "path=content", and after a "|" what its store has.
func view(node, shows string) Line {
	v := View{Shows: map[string]string{}, Sums: map[string]string{}}
	shows, store, _ := strings.Cut(shows, "|")
	for s := range strings.FieldsSeq(shows) {
		path, sum, _ := strings.Cut(s, "=")
		v.Shows[path], v.Sums[path] = "file "+sum, sum
	}
	v.Store = strings.Fields(store)
	return Line{Node: node, View: &v}
}

func put(node, path, sum string) Line { return op(node, Op{Puts: []State{{path, sum}}}) }

func replace(node, path, old, sum string) Line {
	return op(node, Op{Puts: []State{{path, sum}}, Took: []State{{path, old}}})
}

func remove(node, path, old string) Line { return op(node, Op{Took: []State{{path, old}}}) }

func move(node, from, to, sum string) Line {
	return op(node, Op{Took: []State{{from, sum}}, Puts: []State{{to, sum}}, Move: true})
}

func moveFolder(node, from, to, file, sum string) Line {
	l := move(node, from+"/"+file, to+"/"+file, sum)
	l.Op.From, l.Op.To = from, to
	return l
}

func moveEmpty(node, from, to string) Line { return op(node, Op{Move: true, From: from, To: to}) }

// TestCheck judges records that are right, and each in ways in which a replicator may
// have broken it.
func TestCheck(t *testing.T) {
	tests := []struct {
		name   string
		record []Line
		want   []string // how each line that is said begins
	}{
		{"all is well", []Line{put("a", "p", "1"), view("a", "p=1"), view("b", "p=1")}, nil},
		{"b lacks it", []Line{put("a", "p", "1"), view("a", "p=1"), view("b", "")}, []string{`I1: "p" is "file 1" on a and "nothing" on b`}},
		{"b has more", []Line{view("a", ""), view("b", "p=1")}, []string{"I1:"}},
		{"the third differs", []Line{put("a", "p", "1"), view("a", "p=1"), view("b", "p=1"), view("c", "p=2")}, []string{"I1:"}},
		{"other facts", []Line{view("a", "p=1"), {Node: "b", View: &View{Shows: map[string]string{"p": "file 1 mode 600"}, Sums: map[string]string{"p": "1"}}}}, []string{"I1:"}},
		{"lost everywhere", []Line{put("a", "p", "1"), view("a", ""), view("b", "")}, []string{`I2: "1", put at "p"`}},
		{"replaced by who had it", []Line{put("a", "p", "1"), replace("b", "p", "1", "2"), view("a", "p=2"), view("b", "p=2")}, nil},
		{"deleted by who had it", []Line{put("a", "p", "1"), remove("b", "p", "1"), view("a", ""), view("b", "")}, nil},
		{"overwritten unseen", []Line{put("a", "p", "1"), put("b", "p", "2"), view("a", "p=2"), view("b", "p=2")}, []string{`I2: "1"`}},
		{"overwritten, and kept by one", []Line{put("a", "p", "1"), put("b", "p", "2"), view("a", "p=2"), view("b", "p=2|1")}, nil},
		{"both replaced the first, one is lost", []Line{put("a", "p", "1"), replace("a", "p", "1", "2"), replace("b", "p", "1", "3"), view("a", "p=3"), view("b", "p=3")}, []string{`I2: "2"`}},
		{"an old content is back", []Line{put("a", "p", "1"), replace("b", "p", "1", "2"), view("a", "p=1|2"), view("b", "p=1")},
			[]string{`I5: a shows "1" at "p", which b had replaced`, `I5: b shows`}},
		{"a deleted one is back on one node", []Line{put("a", "p", "1"), remove("b", "p", "1"), view("a", "p=1"), view("b", "")}, []string{"I1:", "I5: a"}},
		{"moved", []Line{put("a", "p", "1"), move("b", "p", "q", "1"), view("a", "q=1"), view("b", "q=1")}, nil},
		{"moved, and the old name is back", []Line{put("a", "p", "1"), move("b", "p", "q", "1"), view("a", "p=1 q=1"), view("b", "p=1 q=1")}, []string{"I5: a", "I5: b"}},
		{"moved and lost", []Line{put("a", "p", "1"), move("b", "p", "q", "1"), view("a", ""), view("b", "")}, []string{`I2: "1", put at "q"`}},
		{"moved on two nodes", []Line{put("a", "p", "1"), move("a", "p", "x", "1"), move("b", "p", "y", "1"), view("a", "x=1 y=1"), view("b", "x=1 y=1")}, nil},
		{"moved here and deleted there", []Line{put("a", "p", "1"), move("a", "p", "q", "1"), remove("b", "p", "1"), view("a", "q=1"), view("b", "q=1")}, nil},
		{"moved here and deleted there, and gone", []Line{put("a", "p", "1"), move("a", "p", "q", "1"), remove("b", "p", "1"), view("a", ""), view("b", "")}, []string{`I2: "1", put at "q"`}},
		{"moved here and edited there, landing while it was moved", []Line{put("a", "p", "1"), replace("b", "p", "1", "2"), move("a", "p", "q", "1"), view("a", "q=2"), view("b", "q=2")}, nil},
		{"moved, edited there, and the edit is lost", []Line{put("a", "p", "1"), move("a", "p", "q", "1"), replace("b", "q", "1", "2"), view("a", ""), view("b", "")}, []string{`I2: "2"`}},
		{"an edit goes along with its folder, and is deleted there", []Line{put("a", "d/p", "1"), moveFolder("a", "d", "e", "p", "1"), replace("b", "d/p", "1", "2"), remove("a", "e/p", "2"), view("a", ""), view("b", "")}, nil},
		{"a new file goes along with its folder, and is deleted there", []Line{moveEmpty("a", "d", "e"), put("b", "d/p", "1"), remove("a", "e/p", "1"), view("a", ""), view("b", "")}, nil},
		{"it goes along twice", []Line{moveEmpty("a", "d", "e"), moveEmpty("a", "e", "f"), put("b", "d/p", "1"), remove("a", "f/p", "1"), view("a", ""), view("b", "")}, nil},
		{"it turns up in another folder", []Line{moveEmpty("a", "d", "e"), put("b", "d/p", "1"), remove("a", "x/p", "1"), view("a", ""), view("b", "")}, []string{`I2: "1"`}},
		{"a new file in a renamed folder is lost", []Line{moveEmpty("a", "d", "e"), put("b", "d/p", "1"), view("a", ""), view("b", "")}, []string{`I2: "1"`}},
		{"an edit in a renamed folder is lost", []Line{put("a", "d/p", "1"), moveFolder("a", "d", "e", "p", "1"), replace("b", "d/p", "1", "2"), view("a", "e/p=1"), view("b", "e/p=1")}, []string{`I2: "2"`}},
		{"a deletion goes along with its folder", []Line{put("a", "d/p", "1"), moveFolder("a", "d", "e", "p", "1"), remove("b", "d/p", "1"), view("a", ""), view("b", "")}, nil},
		{"a renamed folder is lost", []Line{put("a", "d/p", "1"), moveFolder("a", "d", "e", "p", "1"), view("a", ""), view("b", "")}, []string{`I2: "1", put at "e/p"`}},
		{"well at the second rest, not at the first", []Line{put("a", "p", "1"), view("a", "p=1"), view("b", ""), remove("a", "p", "1"), view("a", ""), view("b", "")}, []string{"I1:"}},
		{"well at the first rest, lost at the second", []Line{put("a", "p", "1"), view("a", "p=1"), view("b", "p=1"), {Fault: "kill"}, view("a", ""), view("b", "")}, []string{"I2:"}},
		{"a state that came twice", []Line{put("a", "p", "1"), remove("a", "p", "1"), put("b", "p", "1"), view("a", ""), view("b", "")}, []string{"the record is no good"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := Check(tt.record)
			ok := len(got) == len(tt.want)
			for i := range min(len(got), len(tt.want)) {
				ok = ok && strings.HasPrefix(got[i], tt.want[i])
			}
			if !ok {
				t.Errorf("said:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(tt.want, "\n"))
			}
		})
	}
}

func TestARecordIsReadAsItWasWritten(t *testing.T) {
	record := []Line{put("a", "p\n", "1"), {Fault: "cut"}, view("a", "p=1|2")}
	var b bytes.Buffer
	for _, l := range record {
		if err := json.NewEncoder(&b).Encode(l); err != nil {
			t.Fatal(err)
		}
	}
	got, err := Read(&b)
	if err != nil || len(got) != 3 || got[0].Op.Puts[0] != record[0].Op.Puts[0] || got[2].View.Store[0] != "2" {
		t.Errorf("read %+v, %v", got, err)
	}
	if _, err := Read(strings.NewReader(`{"at":1}` + "\n" + `{"at":`)); err == nil {
		t.Error("half a line was read")
	}
}
