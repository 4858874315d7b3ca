// Package unicode15 classifies letters for names and ids, which must not change with the Unicode version of Go.
package unicode15

import (
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

var assigned = rangetable.Assigned("15.0.0")

// IsPrint is unicode.IsPrint for Unicode 15. Later letters don't count as printable.
func IsPrint(letter rune) bool {
	return unicode.IsPrint(letter) && unicode.Is(assigned, letter)
}
