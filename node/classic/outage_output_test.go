package classic

import (
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
)

func TestEachCommandOfAnOutageIsHeard(t *testing.T) {
	var out strings.Builder
	o := &outage{since: time.Now()}
	run := o.quietRunner(handler.Runner{Stdout: &out})
	for _, word := range []string{"one", "two"} {
		if _, err := run(t.Context(), handler.Command{Program: "echo", Args: []string{word}}); err != nil {
			t.Fatal(err)
		}
	}
	if out.String() != "one\ntwo\n" {
		t.Errorf("printed %q", out.String())
	}
}
