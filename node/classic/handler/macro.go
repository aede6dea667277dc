package handler

import "strings"

// Expand replaces %NAME% by value(NAME), and %% by %. Unknown macros stay as they are, and their names
// are returned.
func Expand(s string, value func(name string) (string, bool)) (string, []string) {
	if !strings.Contains(s, "%") {
		return s, nil
	}
	var (
		b       strings.Builder
		unknown []string
	)
	for {
		before, rest, ok := strings.Cut(s, "%")
		b.WriteString(before)
		if !ok {
			return b.String(), unknown
		}
		name, after, closed := strings.Cut(rest, "%")
		switch {
		case !closed:
			b.WriteString("%" + rest)
			return b.String(), unknown
		case name == "":
			b.WriteByte('%')
			s = after
			continue
		}
		if !macroName(name) {
			// Not a macro: its second % may begin one.
			b.WriteString("%" + name)
			s = "%" + after
			continue
		}
		if v, ok := value(name); ok {
			b.WriteString(v)
		} else {
			b.WriteString("%" + name + "%")
			unknown = append(unknown, name)
		}
		s = after
	}
}

// macroName tells whether name looks like a macro's: letters, digits and dashes.
func macroName(name string) bool {
	for i := range len(name) {
		switch c := name[i]; {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-':
		default:
			return false
		}
	}
	return true
}
