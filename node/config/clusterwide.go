package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// The settings that nodes compare. cluster, key_file and multicast.group must match too, but nodes
// that differ in them never meet.
var (
	sameNode = []string{"voters", "lease_ttl"}
	sameTree = []string{"ignore", "only", "unit", "lease", "on_split_brain"}
)

// Same returns the node's and each tree's settings that must be the same on all nodes, as text by key.
func (c *Config) Same() (node map[string]string, trees map[string]map[string]string) {
	trees = map[string]map[string]string{}
	for i := range c.Trees {
		trees[c.Trees[i].Name] = comparedTexts(treeOptions, sameTree, &c.Trees[i])
	}
	return comparedTexts(nodeOptions, sameNode, c), trees
}

func comparedTexts[T any](options []option[T], keys []string, of *T) map[string]string {
	all := map[string]string{}
	for _, o := range options {
		if slices.Contains(keys, o.key) {
			all[o.key] = comparedText(reflect.ValueOf(o.at(of)).Elem().Interface())
		}
	}
	return all
}

// comparedText formats a value for comparison between nodes.
func comparedText(value any) string {
	switch v := value.(type) {
	case []string:
		quoted := make([]string, len(v))
		for i, s := range v {
			quoted[i] = fmt.Sprintf("%q", s)
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	case bool:
		return fmt.Sprint(v)
	}
	return fmt.Sprintf("%q", fmt.Sprint(value))
}
