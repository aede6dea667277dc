package rules

import (
	"errors"
	"strings"
)

// checkMistakes refuses an expression that matches no path, or not the intended ones. A useless
// exclusion would otherwise be noticed too late. It finds common mistakes only.
func checkMistakes(expr string, subfolders bool) error {
	text := strings.Trim(expr, " \t")
	switch {
	case text == "": // a blank in a name
	case text[0] != expr[0]:
		return errors.New(`the expression follows the letter, with no blank between them; for a blank in a name write "[ ]"`)
	case text != expr && text[len(text)-1] != '\\':
		return errors.New(`there is a blank at its end; for one in a name write "[ ]"`)
	case strings.Contains(expr, " # ") || strings.Contains(expr, "\t#"):
		return errors.New(`a comment stands on a line of its own; for a "#" in a name write "[#]"`)
	}
	last := byte(0) // the operator or slash before
	quoted := false // after a backslash
	for i := 0; i < len(expr); i++ {
		c := expr[i]
		switch {
		case quoted:
			quoted = false
			if c != '/' {
				last = 0
				continue
			}
		case c == '\\':
			if last == '$' {
				return errAfterEnd
			}
			quoted = true
			continue
		case c == '[':
			if last == '$' {
				return errAfterEnd
			}
			i, last = skipBracket(expr, i), 0
			continue
		}
		if i+1 < len(expr) && strings.IndexByte("?*{", expr[i+1]) >= 0 && c != '$' && c != '^' {
			last = 0 // the byte is optional
			continue
		}
		switch {
		case c == '/' && last == '^':
			return errors.New(`paths begin without "/": leave that out after "^"`)
		case c == '/' && last == '/':
			return errors.New(`no path has "//"`)
		case c == '$' && last == '/':
			return errors.New(`no path ends in "/": leave that out before "$"`)
		case last == '$' && strings.IndexByte("$|)", c) < 0:
			return errAfterEnd
		}
		if last = 0; strings.IndexByte("^$/", c) >= 0 {
			last = c
		}
	}
	if last == '/' && !subfolders && expr != "/" {
		return errors.New(`it speaks of folders within that one only: for the folder itself leave out the "/" at the end, for those within it write "/."`)
	}
	return nil
}

var errAfterEnd = errors.New(`nothing comes after "$", the end of the path; a comment stands on a line of its own`)

// skipBracket returns where the bracket expression ends that begins at i.
func skipBracket(expr string, i int) int {
	p := parser{in: expr, pos: i + 1}
	if _, err := p.bracket(); err != nil {
		return len(expr) // it does not compile
	}
	return p.pos - 1
}
