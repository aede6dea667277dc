package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"
)

// Parse reads and checks a configuration text. file is the name used in errors.
func Parse(file, text string) (*Config, error) {
	return parse(file, text, (*reader).crossCheck)
}

// parse reads a text, checks each option by itself, and then calls finish.
func parse(file, text string, finish func(*reader, *Config)) (*Config, error) {
	var raw map[string]any
	if _, err := toml.Decode(text, &raw); err != nil {
		var syntax toml.ParseError
		if !errors.As(err, &syntax) {
			return nil, Errors{{File: file, Msg: err.Error()}}
		}
		return nil, Errors{{File: file, Line: syntax.Position.Line, Msg: explainSyntax(text, syntax)}}
	}
	r := &reader{file: file, at: keyLines(text)}
	c := &Config{File: file}
	r.config(c, raw)
	finish(r, c)
	if len(r.errs) > 0 {
		slices.SortStableFunc(r.errs, func(a, b Error) int { return cmp.Compare(a.Line, b.Line) })
		return nil, r.errs
	}
	return c, nil
}

type reader struct {
	file string
	at   map[string]int
	errs Errors

	disks Disks
}

// fail notes an error at a key, or, where the key is not in the file, at its table.
func (r *reader) fail(key, format string, args ...any) {
	line, ok := r.at[key]
	for !ok && key != "" {
		key = key[:max(0, strings.LastIndexByte(key, '.'))]
		line, ok = r.at[key]
	}
	r.errs = append(r.errs, Error{File: r.file, Line: line, Msg: fmt.Sprintf(format, args...)})
}

func (r *reader) config(c *Config, raw map[string]any) {
	environment(c)
	sub := []string{"gossip", "multicast", "tree"}
	read(r, "", raw, nodeOptions, c, sub...)
	read(r, "gossip.", r.table(raw, "gossip"), gossipOptions, &c.Gossip)
	read(r, "multicast.", r.table(raw, "multicast"), multicastOptions, &c.Multicast)
	for i, t := range r.tables(raw, "tree") {
		c.Trees = append(c.Trees, Tree{})
		read(r, treeKey(i)+".", t, treeOptions, &c.Trees[i])
	}
}

func treeKey(i int) string { return "tree[" + strconv.Itoa(i) + "]" }

// environment sets the folders that systemd names, and the host name. They override the defaults; the
// file overrides them.
func environment(c *Config) {
	c.StateDir, _, _ = strings.Cut(os.Getenv("STATE_DIRECTORY"), ":")
	c.RunDir, _, _ = strings.Cut(os.Getenv("RUNTIME_DIRECTORY"), ":")
	if host, err := os.Hostname(); err == nil {
		c.Name, _, _ = strings.Cut(host, ".")
	}
}

func (r *reader) table(raw map[string]any, key string) map[string]any {
	switch v := raw[key].(type) {
	case nil:
		return nil
	case map[string]any:
		return v
	}
	r.fail(key, "%s is a table: write [%s] on a line of its own", key, key)
	return nil
}

func (r *reader) tables(raw map[string]any, key string) []map[string]any {
	switch v := raw[key].(type) {
	case nil:
		return nil
	case []map[string]any:
		return v
	}
	r.fail(key, "%s may come more than once: write [[%s]] on a line of its own", key, key)
	return nil
}

// read fills one table: defaults first, then what the file says, then the checks.
func read[T any](r *reader, prefix string, raw map[string]any, options []option[T], into *T, sub ...string) {
	known := slices.Clone(sub)
	for _, o := range options {
		known = append(known, o.key)
		if v, ok := raw[o.key]; ok {
			if err := assign(o.at(into), v); err != nil {
				r.fail(prefix+o.key, "%s: %v", o.key, err)
				continue
			}
		} else if o.def != "" && isZero(o.at(into)) {
			if err := assign(o.at(into), literal(o.def)); err != nil {
				panic("default of " + o.key + ": " + err.Error())
			}
		}
		if o.check != nil {
			if err := o.check(into); err != nil {
				r.fail(prefix+o.key, "%s: %v", o.key, err)
			}
		}
	}
	for _, k := range slices.Sorted(maps.Keys(raw)) {
		if !slices.Contains(known, k) {
			r.fail(prefix+k, "%s", unknownKey(prefix, k, known))
		}
	}
}

// unknownKey returns the message for an unknown key, with a guess at what was meant.
func unknownKey(prefix, key string, known []string) string {
	msg := fmt.Sprintf("unknown key %q%s", key, inTable(prefix))
	if near, ok := nearest(key, known); ok {
		return msg + fmt.Sprintf("; did you mean %q?", near)
	}
	for _, t := range []struct {
		prefix string
		keys   []string
	}{
		{"gossip.", keys(gossipOptions)}, {"multicast.", keys(multicastOptions)},
		{"tree[0].", keys(treeOptions)}, {"", keys(nodeOptions)},
	} {
		if slices.Contains(t.keys, key) {
			if t.prefix == "" {
				return msg + "; it belongs at the top, before the first table"
			}
			return msg + "; it belongs" + inTable(t.prefix)
		}
	}
	return msg
}

func keys[T any](options []option[T]) []string {
	var ks []string
	for _, o := range options {
		ks = append(ks, o.key)
	}
	return ks
}

// inTable returns a phrase such as " in [gossip]" for a key prefix.
func inTable(prefix string) string {
	switch {
	case prefix == "":
		return ""
	case strings.HasPrefix(prefix, "tree["):
		return " in [[tree]]"
	}
	return " in [" + strings.TrimSuffix(prefix, ".") + "]"
}

// literal parses one TOML value.
func literal(s string) any {
	var v map[string]any
	if _, err := toml.Decode("v = "+s, &v); err != nil {
		panic("default " + s + ": " + err.Error())
	}
	return v["v"]
}

func isZero(p any) bool {
	s, ok := p.(*string)
	return !ok || *s == ""
}
