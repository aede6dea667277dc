package config

import (
	"encoding/json"
	"fmt"
	"strings"
)

// Settings are values of options by their full names ("name", "gossip.seeds", "tree.path").
// A value is a string, a bool, a number, or a list of these.
type Settings map[string]any

// Template returns the commented file that "clsync init" writes: the settings and trees
// given, and every other option with its default, commented out.
func Template(set Settings, trees ...Settings) string {
	var b strings.Builder
	b.WriteString("# clsync: configuration of one node. Unknown keys are errors.\n" +
		"# Check it with: clsync check-config FILE\n" +
		"# Keys marked (reload) change with: systemctl reload clsync\n")
	section(&b, "", nodeOptions, set)
	b.WriteString("\n[gossip]\n")
	section(&b, "gossip.", gossipOptions, set)
	b.WriteString("\n[multicast]\n")
	section(&b, "multicast.", multicastOptions, set)
	for _, t := range trees {
		b.WriteString("\n[[tree]]\n")
		section(&b, "tree.", treeOptions, t)
	}
	if len(trees) == 0 {
		var example strings.Builder
		section(&example, "tree.", treeOptions, nil)
		b.WriteString("\n# One [[tree]] per replicated folder.\n# [[tree]]\n" + example.String())
	}
	return b.String()
}

func section[T any](b *strings.Builder, prefix string, options []option[T], set Settings) {
	for _, o := range options {
		comment, value := "# ", o.show
		if value == "" {
			value = o.def
		}
		if v, ok := set[prefix+o.key]; ok {
			comment, value = "", tomlValue(v)
		}
		doc := o.doc
		if o.live {
			doc += " (reload)"
		}
		fmt.Fprintf(b, "\n# %s\n%s%s = %s\n", doc, comment, o.key, value)
	}
}

// tomlValue writes one value on one line, whatever is in it.
func tomlValue(v any) string {
	switch v := v.(type) {
	case bool, int64, json.Number:
		return fmt.Sprint(v)
	case []string:
		return tomlList(v)
	case []any:
		all := make([]string, len(v))
		for i, item := range v {
			all[i] = fmt.Sprint(item)
		}
		return tomlList(all)
	}
	return tomlString(fmt.Sprint(v))
}
