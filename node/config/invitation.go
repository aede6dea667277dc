package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/clsync/clsync/transfer/trust"
)

// An Invitation is all that a machine needs to join a cluster. It is a secret.
type Invitation struct {
	Schema   string              `json:"schema"`
	From     string              `json:"from"` // the node that invites
	Key      string              `json:"key"`  // as in a key file
	Seeds    []string            `json:"seeds"`
	Admit    string              `json:"admit"` // of the node that invites
	Settings Settings            `json:"settings"`
	Trees    map[string]Settings `json:"trees"`
}

const (
	invitationKind   = "clsync/invitation/"
	invitationSchema = invitationKind + "1"
	maxInvitation    = 4 << 20
)

// invited tells whether an option comes along with an invitation. The others are each machine's own.
func invited(key string) bool {
	if key, ok := strings.CutPrefix(key, "tree."); ok {
		return !slices.Contains([]string{"name", "monitor", "receive_only", "reserve", "scrub_rate"}, key)
	}
	return slices.Contains(sameNode, key) || slices.Contains([]string{"cluster", "gossip.fast", "multicast.enabled", "multicast.group"}, key)
}

// Invite returns an invitation to this node's cluster. seed is where this node hears gossip.
func (c *Config) Invite(keys trust.Keys, seed string) Invitation {
	inv := Invitation{
		Schema: invitationSchema, From: c.Name, Key: string(keys.Text()), Admit: c.Admit,
		Seeds: append([]string{seed}, c.Gossip.Seeds...), Settings: Settings{}, Trees: map[string]Settings{},
	}
	addInvited(inv.Settings, "", nodeOptions, c)
	addInvited(inv.Settings, "gossip.", gossipOptions, &c.Gossip)
	addInvited(inv.Settings, "multicast.", multicastOptions, &c.Multicast)
	for _, t := range c.Trees {
		if !keys.Observer() {
			inv.Trees[t.Name] = Settings{}
			addInvited(inv.Trees[t.Name], "tree.", treeOptions, &t)
		}
	}
	return inv
}

// addInvited adds to set the invited options that differ from their defaults.
func addInvited[T any](set Settings, prefix string, options []option[T], of *T) {
	for _, o := range options {
		var defaults T
		if o.def != "" {
			_ = assign(o.at(&defaults), literal(o.def)) // cannot fail: every Parse assigns the defaults
		}
		if v := tomlField(o.at(of)); invited(prefix+o.key) && v != tomlField(o.at(&defaults)) {
			set[prefix+o.key] = literal(v)
		}
	}
}

// ReadInvitation reads an invitation, skipping text around it such as a login banner.
func ReadInvitation(r io.Reader) (inv Invitation, keys trust.Keys, err error) {
	text, err := io.ReadAll(io.LimitReader(r, maxInvitation+1))
	if err != nil {
		return inv, keys, err
	}
	if len(text) > maxInvitation {
		return inv, keys, fmt.Errorf("an invitation has at most %s", Size(maxInvitation))
	}
	at := bytes.Index(text, []byte(`"`+invitationKind))
	if at = bytes.LastIndexByte(text[:max(at, 0)], '{'); at < 0 {
		return inv, keys, errors.New("there is no invitation in it")
	}
	d := json.NewDecoder(bytes.NewReader(text[at:]))
	d.UseNumber()
	if err := d.Decode(&inv); err != nil {
		return inv, keys, fmt.Errorf("the invitation is damaged: %w", err)
	}
	if inv.Schema != invitationSchema {
		return inv, keys, errors.New("the invitation is of a later release: upgrade clsync here")
	}
	for _, set := range append(slices.Collect(maps.Values(inv.Trees)), inv.Settings) {
		maps.DeleteFunc(set, func(key string, _ any) bool { return !invited(key) })
	}
	keys, err = trust.ParseKeys(inv.Key)
	return inv, keys, err
}
