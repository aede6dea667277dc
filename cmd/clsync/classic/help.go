package classic

import (
	"fmt"
	"io"
	"strings"

	"github.com/clsync/clsync/cmd/clsync/classic/getopt"
)

// Help writes all options, by group.
func Help(w io.Writer) error {
	var b strings.Builder
	b.WriteString("usage: clsync -M MODE -W DIR [OPTION]... [-- ARGUMENT... [--- ARGUMENT...]]\n" +
		"       clsync SUBCOMMAND ...   (clsync help lists them)\n\n" +
		"Watch a folder and hand what changes to a handler. What follows -- replaces the\n" +
		"handler's arguments, what follows --- those of the initial sync.\n")
	for _, g := range Groups {
		title := fmt.Sprintf("\n%s:\n", g)
		for i := range Options {
			if o := &Options[i]; o.Group == g && !o.Hidden && o.Fate != Refused {
				b.WriteString(title + o.usage())
				title = ""
			}
		}
	}
	b.WriteString("\nclsync(1) has more, and says why some options of older releases are refused.\n")
	_, err := io.WriteString(w, b.String())
	return err
}

// Names returns the spellings of o with the placeholder for its value.
func (o *Option) Names() string {
	s := "--" + o.Long
	switch {
	case o.Arg == getopt.Required:
		s += "=" + o.Value
	case o.Arg == getopt.Optional && o.Value != "":
		s += "[=" + o.Value + "]"
	case o.Arg == getopt.Optional:
		s += "[=0]"
	}
	if o.Short != 0 {
		s = "-" + string([]byte{o.Short}) + ", " + s
	} else {
		s = "    " + s
	}
	return s
}

// Text returns what help says of o, as one sentence or two.
func (o *Option) Text() string {
	s := o.Help
	switch o.Fate {
	case Ignored:
		s = "No effect: " + o.Why
	case Refused:
		s = "Refused: " + o.Why
	case Honoured:
		if o.Default != "" {
			s += " (default: " + o.Default + ")"
		}
	}
	return s
}

const (
	helpIndent = 8
	helpWidth  = 79
)

func (o *Option) usage() string {
	var b strings.Builder
	fmt.Fprintf(&b, "  %s\n", o.Names())
	line := strings.Repeat(" ", helpIndent-1)
	for w := range strings.FieldsSeq(o.Text()) {
		if len(line)+1+len(w) > helpWidth {
			b.WriteString(line + "\n")
			line = strings.Repeat(" ", helpIndent-1)
		}
		line += " " + w
	}
	b.WriteString(line + "\n")
	return b.String()
}
