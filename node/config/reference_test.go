package config

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the option table in docs/configuration.md")

// TestReference keeps the manual's option table, and clsync.toml(5), equal to the options.
func TestReference(t *testing.T) {
	generated(t, "../../docs/configuration.md", "<!-- options -->\n", "<!-- /options -->", reference())
	generated(t, "../../packaging/man/clsync.toml.5", ".\\\" BEGIN options\n", ".\\\" END options\n", manual())
}

// generated checks or updates the text between two markers in a file.
func generated(t *testing.T, file, from, to, want string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, ok := strings.Cut(string(text), from)
	table, tail, closed := strings.Cut(rest, to)
	if !ok || !closed {
		t.Fatalf("%s has no %s ... %s", file, strings.TrimSpace(from), to)
	}
	if table == want {
		return
	}
	if !*update {
		t.Errorf("%s does not say what the options say; run: go test ./node/config -update", file)
		return
	}
	if err := os.WriteFile(file, []byte(head+from+want+to+tail), 0o644); err != nil {
		t.Fatal(err)
	}
}

// manual returns all options as sections of a manual page.
func manual() string {
	var b strings.Builder
	page(&b, "At the top", nodeOptions)
	page(&b, "[gossip]", gossipOptions)
	page(&b, "[multicast]", multicastOptions)
	page(&b, "[[tree]], once for each tree", treeOptions)
	return b.String()
}

func page[T any](b *strings.Builder, name string, options []option[T]) {
	fmt.Fprintf(b, ".SS %s\n", roff(name))
	for _, o := range options {
		example := o.def
		if example == "" {
			example = o.show
		}
		if example != "" {
			example = " = " + example
		}
		fmt.Fprintf(b, ".TP\n.B %s\n%s\n", roff(o.key+example), roff(o.doc))
		if o.def == "" && o.show != "" {
			b.WriteString("(The value is an example.)\n")
		}
		if o.live {
			b.WriteString("A reload may change it.\n")
		}
	}
}

// roff quotes text for a manual page.
func roff(s string) string {
	s = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `"`, `\(dq`, `'`, `\(aq`).Replace(s)
	if strings.HasPrefix(s, ".") {
		s = `\&` + s
	}
	return s
}

// reference returns the table of all options for docs/configuration.md, in Markdown.
func reference() string {
	var b strings.Builder
	b.WriteString("| key | default | reload | meaning |\n|---|---|---|---|\n")
	rows(&b, "", nodeOptions)
	rows(&b, "gossip.", gossipOptions)
	rows(&b, "multicast.", multicastOptions)
	rows(&b, "tree.", treeOptions)
	return b.String()
}

func rows[T any](b *strings.Builder, prefix string, options []option[T]) {
	for _, o := range options {
		def, live := "", ""
		if o.def != "" {
			def = "`" + o.def + "`"
		}
		if o.live {
			live = "yes"
		}
		fmt.Fprintf(b, "| `%s%s` | %s | %s | %s |\n", prefix, o.key, def, live, o.doc)
	}
}
