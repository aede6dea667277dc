package config

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strconv"
	"strings"
)

// Show returns an equivalent configuration file with every default filled in.
func (c *Config) Show() string {
	var b strings.Builder
	show(&b, nodeOptions, c)
	b.WriteString("\n[gossip]\n")
	show(&b, gossipOptions, &c.Gossip)
	b.WriteString("\n[multicast]\n")
	show(&b, multicastOptions, &c.Multicast)
	for i := range c.Trees {
		b.WriteString("\n[[tree]]\n")
		show(&b, treeOptions, &c.Trees[i])
	}
	return b.String()
}

func show[T any](b *strings.Builder, options []option[T], of *T) {
	for _, o := range options {
		if v := tomlField(o.at(of)); v != `""` {
			fmt.Fprintf(b, "%s = %s\n", o.key, v)
		}
	}
}

// tomlField formats the value of an option's field as TOML.
func tomlField(field any) string {
	switch f := field.(type) {
	case *bool:
		return strconv.FormatBool(*f)
	case *int:
		return strconv.Itoa(*f)
	case *string:
		return tomlString(*f)
	case *Jail:
		return tomlString(string(*f))
	case *Monitor:
		return tomlString(string(*f))
	case *[]string:
		return tomlList(*f)
	case *[]netip.Prefix:
		all := make([]string, len(*f))
		for i, p := range *f {
			all[i] = p.String()
		}
		return tomlList(all)
	case *slog.Level:
		return tomlString(strings.ToLower(f.String()))
	case *Reserve:
		if f.Auto {
			return `"auto"`
		}
		return tomlField(&f.Size)
	case fmt.Stringer: // Duration, Size
		return tomlString(f.String())
	}
	panic(fmt.Sprintf("option of type %T", field))
}

func tomlList(all []string) string {
	quoted := make([]string, len(all))
	for i, s := range all {
		quoted[i] = tomlString(s)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// tomlString quotes as TOML does, which knows fewer escapes than Go.
func tomlString(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case r < 0x20 || r == 0x7f:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
	}
	b.WriteByte('"')
	return b.String()
}
