package message_test

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
	"github.com/clsync/clsync/transfer/message"
)

func ours() message.Hello {
	return message.Hello{Versions: message.Versions, Leases: message.LeaseVersions, Release: "1.2.3"}
}

// TestFirstRelease keeps what the first release takes: these bytes and no others.
func TestFirstRelease(t *testing.T) {
	if b := message.EncodeFirst(); string(b) != "\x91\x07" {
		t.Fatalf("%x", b)
	}
	h, err := message.DecodeFirst([]byte{0x91, 7})
	if err != nil || message.Common(h.Versions, message.Versions) != 7 || message.Common(h.Leases, message.LeaseVersions) != 1 {
		t.Errorf("%+v, %v: nothing in common with the first release", h, err)
	}
	h, err = message.DecodeFirst([]byte{0x91, 6})
	if err != nil || message.Common(h.Versions, message.Versions) != 0 || message.Common(h.Leases, message.LeaseVersions) != 0 {
		t.Errorf("%+v, %v: something in common with what was never released", h, err)
	}
}

// TestHelloOfALaterRelease reads what releases to come may say.
func TestHelloOfALaterRelease(t *testing.T) {
	w := wire.NewWriter()
	w.Array(6)
	for _, versions := range [][]uint64{{7, 8, 9}, {1, 2}} {
		w.Array(len(versions))
		for _, v := range versions {
			w.Uint(v)
		}
	}
	w.String("9.0")
	w.Array(2) // news
	w.Array(1)
	w.Bytes(make([]byte, 300))
	w.Int(-70000)
	w.Bool(true)
	w.Array(0)
	h, err := message.DecodeHello(w.Frame())
	if err != nil || h.Release != "9.0" || message.Common(h.Versions, []uint64{6, 7, 8}) != 8 || message.Common([]uint64{6, 7, 8}, h.Versions) != 8 {
		t.Errorf("%+v, %v", h, err)
	}
	if got, err := message.DecodeHello(ours().Encode()); err != nil || !reflect.DeepEqual(got, ours()) {
		t.Errorf("%+v, %v", got, err)
	}
	if err := (message.Hello{Versions: []uint64{9, 10}}).Incompatible(); !strings.Contains(err.Error(), "9, 10") || !strings.Contains(err.Error(), "this node 7") {
		t.Errorf("%v", err)
	}
	for _, b := range [][]byte{{0x91, 7}, {0x92, 0x90, 0x90}, {0x90}, {0x93, 0x90, 0x90, 1}} {
		if _, err := message.DecodeHello(b); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("%x: %v", b, err)
		}
	}
}

func TestAbout(t *testing.T) {
	a := message.About{
		Release: "1.2.3", Keys: []string{"3fa9c1d2", "77bb0012"}, Settings: map[string]string{"lease_ttl": `"15s"`},
		Trees:    map[string]map[string]string{"www": {"unit": `"*"`, "ignore": "[]"}, "etc": {}},
		Partners: []signature.NodeID{{1}, {2}},
	}
	if got, err := message.DecodeAbout(a.Encode()); err != nil || !reflect.DeepEqual(got, a) {
		t.Errorf("%+v, %v", got, err)
	}
	// Values of any length stay apart, and all of it fits into a frame.
	long := strings.Repeat("x", 1<<20)
	a.Trees["www"]["ignore"], a.Trees["etc"]["ignore"] = long+"a", long+"b"
	got, err := message.DecodeAbout(a.Encode())
	if err != nil || got.Trees["www"]["ignore"] == got.Trees["etc"]["ignore"] || got.Trees["www"]["unit"] != `"*"` {
		t.Errorf("%+v, %v", got, err)
	}
	long = long[:2000]
	for i := range 2000 {
		a.Trees[fmt.Sprintf("%064d", i)] = map[string]string{"ignore": long, "only": long, "unit": long, "lease": long, "on_split_brain": long}
	}
	b := a.Encode()
	if _, err := message.DecodeAbout(b); err != nil || len(b) > 1<<20 {
		t.Errorf("%d bytes, %v", len(b), err)
	}
}

func FuzzHello(f *testing.F) {
	f.Add(ours().Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeHello, message.Hello.Encode) })
}

func FuzzAbout(f *testing.F) {
	f.Add(message.About{Release: "1", Keys: []string{"a"}, Trees: map[string]map[string]string{"www": {"unit": "file"}}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) { again(t, b, message.DecodeAbout, message.About.Encode) })
}
