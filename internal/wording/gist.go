package wording

import (
	"slices"
	"strings"
	"unicode"
)

// Gist returns an error message without the words that contain a digit. Two tries that fail for the
// same reason have the same gist, even if their ports, durations or request ids differ.
func Gist(message string) string {
	words := strings.FieldsFunc(message, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' })
	return strings.Join(slices.DeleteFunc(words, func(word string) bool { return strings.ContainsFunc(word, unicode.IsDigit) }), " ")
}
