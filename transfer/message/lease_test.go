package message_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

func TestLease(t *testing.T) {
	for _, a := range []message.LeaseAsk{
		{Tree: "lxc", ID: 7, Verb: 2, Unit: "c/new\nline", Epoch: 5, TTL: 15 * time.Second, Members: []string{"a", "b"}},
		{Tree: "lxc", ID: 1, Verb: 1, Unit: "."},
		{ID: 8, Verb: 4},
		{Tree: "lxc", ID: 9, Verb: 3, Unit: "c1", Epoch: 5, Heir: signature.NodeID{1}},
	} {
		got, err := message.DecodeLeaseAsk(a.Encode())
		if err != nil || !cmp.Equal(got, a) {
			t.Errorf("%+v became %+v, %v", a, got, err)
		}
	}
	for _, a := range []message.LeaseAnswer{
		{ID: 7, Why: 2, Epoch: 5, Holder: signature.NodeID{1}, Left: time.Second},
		{ID: 7, Why: 2, Epoch: 5, Holder: signature.NodeID{1}, Left: time.Second, Assumed: true},
		{ID: 8, Yes: true, Known: true, Adopted: []string{"a"}, Configured: []string{"a", "b"}},
	} {
		got, err := message.DecodeLeaseAnswer(a.Encode())
		if err != nil || !cmp.Equal(got, a) {
			t.Errorf("%+v became %+v, %v", a, got, err)
		}
	}
}

func TestLeaseRefused(t *testing.T) {
	for what, a := range map[string]message.LeaseAsk{
		"no verb":             {Tree: "lxc", Unit: "c1"},
		"an unknown verb":     {Tree: "lxc", Unit: "c1", Verb: 5},
		"an heir of a claim":  {Tree: "lxc", Unit: "c1", Verb: 2, Heir: signature.NodeID{1}},
		"no tree":             {Unit: "c1", Verb: 1},
		"a unit outside":      {Tree: "lxc", Unit: "../c1", Verb: 1},
		"learn about a unit":  {Tree: "lxc", Unit: "c1", Verb: 4},
		"a long term":         {Tree: "lxc", Unit: "c1", Verb: 2, TTL: 2 * time.Minute},
		"members in disorder": {Tree: "lxc", Unit: "c1", Verb: 2, Members: []string{"b", "a"}},
		"a member twice":      {Tree: "lxc", Unit: "c1", Verb: 2, Members: []string{"a", "a"}},
		"a member's name":     {Tree: "lxc", Unit: "c1", Verb: 2, Members: []string{"a b"}},
		"the last epoch":      {Tree: "lxc", Unit: "c1", Verb: 2, Epoch: 1<<64 - 1},
		"too many members":    {Tree: "lxc", Unit: "c1", Verb: 2, Members: many(32)},
	} {
		if _, err := message.DecodeLeaseAsk(a.Encode()); err == nil {
			t.Errorf("%s was taken", what)
		}
	}
	for what, a := range map[string]message.LeaseAnswer{
		"yes with a reason": {Yes: true, Why: 1},
		"no without":        {},
		"an unknown reason": {Why: 9},
	} {
		if _, err := message.DecodeLeaseAnswer(a.Encode()); err == nil {
			t.Errorf("%s was taken", what)
		}
	}
}

func many(n int) (names []string) {
	for i := range n {
		names = append(names, string([]byte{'a', byte('a' + i/26), byte('a' + i%26)}))
	}
	return names
}
