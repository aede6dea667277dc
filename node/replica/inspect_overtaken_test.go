package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A new folder is replaced by an empty one just after its child was inspected. The scan of the empty one
// reaches the core before that result, and so finds no record to doubt.
func TestInspectionThatAScanOvertakes_I1(t *testing.T) {
	t.Run("a folder", func(t *testing.T) { overtake(t, "d", signature.Signature{Type: signature.Folder}) })
	t.Run("a file", func(t *testing.T) { overtake(t, "d", file("text", 0o644)) })
	t.Run("after lost events", func(t *testing.T) { overtake(t, "", file("text", 0o644)) })
}

func overtake(t *testing.T, hinted signature.Path, was signature.Signature) {
	g := newRig(t)
	answer := func(tasks []InspectTask, child bool) (ev Inspected) {
		for _, task := range tasks {
			found := signature.Inspection{Path: task.Path, Sig: signature.Signature{Type: signature.Absent}}
			if child || task.Path == "d" {
				if found.Sig.Type = signature.Folder; task.Path != "d" {
					found.Sig = was
				}
				found.Stat = signature.Stat{Ino: uint64(len(task.Path)), CTime: 1, Inspected: g.now.UnixNano()}
			}
			ev.Results = append(ev.Results, InspectResult{Task: task, Found: found})
		}
		return ev
	}
	late := answer(g.Step(g.now, Hinted{Paths: []signature.Path{"d/child"}, Deep: true}).Inspect, true)
	events := []Event{Scanned{Folder: "d/child"}, ScanDone{Path: "d/child"},
		Hinted{Paths: []signature.Path{hinted}, Deep: true}, Scanned{Folder: "d"}, ScanDone{Path: hinted}, late}
	for range 20 {
		fx := g.Step(g.now, events[0])
		events, g.now = append(events[1:], answer(fx.Inspect, false)), g.now.Add(time.Second)
	}
	if folder, child := isLive(g.get("d")), isLive(g.get("d/child")); !folder || child || !g.known.Covers(signature.Dot{Actor: benchSelf, Seq: 2}) {
		t.Errorf("the folder is live: %v; its former child: %v; %d versions", folder, child, g.seq)
	}
	if g.inspector.scans.isBusy() {
		t.Error("a further scan was asked for, which this test does not answer")
	}
}
