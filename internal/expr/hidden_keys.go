package expr

import (
	"regexp"
	"strings"
)

var (
	hmacCall   = regexp.MustCompile(`\bhmac\s*\(`)
	assignment = regexp.MustCompile(`(\w+)\s*=[^=]`)
	word       = regexp.MustCompile(`\w+`)
	blanked    = regexp.MustCompile("\x00+")
)

// HideKeys replaces the keys of all calls of hmac by ***. The text need not be a valid expression.
func HideKeys(text string) string { return excerpt(text, 0, len(text)) }

// excerpt returns source[from:to] for a message, without the keys of hmac.
func excerpt(source string, from, to int) string {
	if !strings.Contains(source, "hmac") {
		return source[from:to]
	}

	text, names := []byte(source), map[string]bool{}
	for _, call := range hmacCall.FindAllStringIndex(source, -1) {
		// The first argument counts too, since people swap the two.
		key := call[1] + blankLiterals(text[call[1]:], source[call[1]:])
		if key == len(source) || source[key] != ',' {
			continue
		}

		end := key + 1 + blankLiterals(text[key+1:], source[key+1:])
		for _, name := range word.FindAll(text[key:end], -1) {
			names[string(name)] = true
		}
	}

	for _, at := range assignment.FindAllStringSubmatchIndex(source, -1) {
		if names[source[at[2]:at[3]]] { // a variable holds the key
			blankLiterals(text[at[3]:], source[at[3]:])
		}
	}

	return string(blanked.ReplaceAll(text[from:to], []byte("***")))
}

// blankLiterals zeroes the texts of the first value of source in dst, except names of algorithms. It returns
// the length of that value.
func blankLiterals(dst []byte, source string) int {
	depth := 0
	for i := 0; i < len(source); i++ {
		switch source[i] {
		case '"', '\'', '`':
			literal, _, _ := strings.Cut(source[i+1:], source[i:i+1])
			if hmacAlgorithms[literal] == nil {
				clear(dst[i+1 : i+1+len(literal)])
			}

			i += len(literal) + 1
		case '(', '[', '{':
			depth++
		case ')', ']', '}':
			if depth--; depth < 0 {
				return i
			}
		case ',', ';':
			if depth == 0 {
				return i
			}
		}
	}

	return len(source)
}
