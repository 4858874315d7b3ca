package remedy

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// mqbctl returns a command in backticks, with each word quoted for a shell.
func mqbctl(words ...string) string {
	line := "`mqbctl"
	for _, word := range words {
		line += " " + shellWord(word)
	}

	return line + "`"
}

// shellWord quotes a name, which may come from a file system. The result has no backtick, since that ends a command in a message.
func shellWord(word string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-./:@%+,=", r)
	}
	needsEscape := func(r rune) bool { return r == '`' || r == '\'' || r == utf8.RuneError || !unicode.IsPrint(r) }

	switch {
	case word != "" && !strings.ContainsFunc(word, isSpecial):
		return word
	case !strings.ContainsFunc(word, needsEscape):
		return "'" + word + "'"
	}

	var escaped strings.Builder
	for _, char := range []byte(word) {
		if char < ' ' || char > '~' || strings.IndexByte("`'\\", char) >= 0 {
			fmt.Fprintf(&escaped, `\%03o`, char)
		} else {
			escaped.WriteByte(char)
		}
	}

	return "$'" + escaped.String() + "'"
}
