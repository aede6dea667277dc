package signature

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// plain are the bytes that have no special meaning in any shell.
const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_=/.,:%@+"

// ShellQuote quotes words for a shell. Commands that we tell people to type contain names
// that others chose.
func ShellQuote(words ...string) string {
	var b strings.Builder
	for i, w := range words {
		if i > 0 {
			b.WriteByte(' ')
		}
		if w != "" && strings.Trim(w, plain) == "" {
			b.WriteString(w)
		} else {
			b.WriteString("'" + strings.ReplaceAll(w, "'", `'\''`) + "'")
		}
	}
	return b.String()
}

// ShellWord writes a name for a command in a message. Unlike ShellQuote it gives printable text
// that survives the wrapping of lines, as $'...' where it must: bash, zsh and newer sh read that.
func ShellWord(name string) string {
	if strings.HasPrefix(name, "-") {
		name = "./" + name // or it would be read as an option
	}
	if name == "." {
		return "'.'" // or it would be read as ".." at the end of a sentence
	}
	unprintable := !utf8.ValidString(name) || strings.ContainsFunc(name, func(c rune) bool { return !strconv.IsPrint(c) })
	if !unprintable && !strings.Contains(name, " ") {
		return ShellQuote(name)
	}
	var b strings.Builder
	for _, c := range []byte(name) {
		if strings.IndexByte(plain, c) >= 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\%03o`, c)
		}
	}
	return "$'" + b.String() + "'"
}
