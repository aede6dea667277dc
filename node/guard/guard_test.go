package guard

import (
	"os"
	"reflect"
	"testing"
	"time"
)

func TestDue(t *testing.T) {
	const ttl = 10 * time.Second
	at := func(unit string, left time.Duration) End {
		return End{Tree: "t", Unit: []byte(unit), At: (time.Hour + left).Milliseconds()}
	}
	alone := at("alone", 0)
	alone.Alone = true
	over := map[string]End{at("over", 0).key(): at("over", 0), at("anew", 0).key(): at("anew", -time.Minute)}
	for _, c := range []struct {
		ends  []End
		late  []End
		again time.Duration
	}{
		{nil, nil, ttl / 3},
		{[]End{at("a", ttl)}, nil, ttl / 3},
		{[]End{at("a", 2*time.Second), at("b", ttl)}, nil, 500 * time.Millisecond},
		{[]End{at("a", 1500*time.Millisecond), at("b", -time.Hour), at("c", ttl)}, []End{at("a", 1500*time.Millisecond), at("b", -time.Hour)}, ttl / 3},
		{[]End{alone, at("over", 0), at("anew", 0)}, []End{at("anew", 0)}, ttl / 3},
	} {
		if late, again := due(c.ends, over, ttl, time.Hour); !reflect.DeepEqual(late, c.late) || again != c.again {
			t.Errorf("of %+v\nare late %+v, look again in %v;\nwant %+v and %v", c.ends, late, again, c.late, c.again)
		}
	}
	if _, again := due(nil, nil, 0, 0); again != maxInterval {
		t.Errorf("where nothing is known it looks again in %v", again)
	}
}

func TestEnds(t *testing.T) {
	dir := t.TempDir() + "/deleted"
	if ttl, ends, err := Read(dir); ttl != 0 || ends != nil || err != nil {
		t.Errorf("of nothing: %v, %v, %v", ttl, ends, err)
	}
	want := []End{{Node: "n", Tree: "t", Unit: []byte("a\xff\n"), Epoch: 3, At: 4, Root: "/r", Hooks: "/h"}}
	if err := Write(dir, time.Second, want); err != nil {
		t.Fatal(err)
	}
	if ttl, ends, err := Read(dir); ttl != time.Second || !reflect.DeepEqual(ends, want) || err != nil {
		t.Errorf("%v, %+v, %v", ttl, ends, err)
	}
	for text, bad := range map[string]bool{`{"boot":"another","ttl_ms":1000,"ends":[{}]}`: false, `{"boot`: true} {
		if err := os.WriteFile(path(dir), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, ends, err := Read(dir); len(ends) > 0 || (err != nil) != bad {
			t.Errorf("%s: %v, %v", text, ends, err)
		}
	}
}
