package sqlx

import (
	"strings"

	"github.com/mqbridge/mqb/route"
)

// word is one word of a query, at position [from, to).
type word struct {
	kind     wordKind
	text     string
	from, to int
}

type wordKind uint8

const (
	wordName   wordKind = iota
	wordParam           // $1
	wordQuoted          // 'text', "name", $$text$$
	wordOther           // one character of punctuation or of a number
)

func (w word) isKeyword(keyword string) bool {
	return w.kind == wordName && strings.EqualFold(w.text, keyword)
}

// name returns the name that a word stands for, without its quotes.
func (w word) name() string {
	if w.kind != wordQuoted {
		return w.text
	}

	inner, quote := w.text[1:len(w.text)-1], w.text[len(w.text)-1:]
	return strings.ReplaceAll(inner, quote+quote, quote)
}

// nestingChange is +1 for an opening parenthesis and -1 for a closing one.
func (w word) nestingChange() int {
	switch {
	case w.kind != wordOther:
		return 0
	case w.text == "(":
		return 1
	case w.text == ")":
		return -1
	}

	return 0
}

// splitWords splits a query into words, without white space and comments. route.ParseSQL has
// accepted the query, so all quotes and comments of PostgreSQL are closed.
func splitWords(s string, d dialect) []word {
	var words []word
	for at := 0; at < len(s); {
		kind, n := wordAt(s[at:], d)
		if n > 0 {
			words = append(words, word{kind: kind, text: s[at : at+n], from: at, to: at + n})
			at += n
		} else {
			at -= n
		}
	}

	return words
}

// wordAt returns the kind and length of the word at the start of s. A negative length means
// text to skip.
func wordAt(s string, d dialect) (wordKind, int) {
	c := s[0]
	switch {
	case strings.IndexByte(" \t\r\n\f\v", c) >= 0:
		return 0, -1
	case strings.HasPrefix(s, "--"), strings.HasPrefix(s, "/*"):
		end, _ := route.SkipQuoted(s, 0)
		return 0, -end
	case d == dialectMySQL && c == '#':
		return 0, -len(s[:strings.IndexAny(s+"\n", "\r\n")])
	case c == '\'' || c == '"':
		return wordQuoted, quoteLen(s, 0, d == dialectMySQL)
	case d != dialectPostgres && c == '`':
		return wordQuoted, quoteLen(s, 0, false)
	case d == dialectSQLite && c == '[':
		return wordQuoted, min(len(s), strings.IndexByte(s+"]", ']')+1)
	case (c == 'e' || c == 'E') && len(s) > 1 && s[1] == '\'':
		return wordQuoted, quoteLen(s, 1, true)
	case c == '$':
		n := nameLen(s[1:]) + 1
		if d == dialectPostgres && n < len(s) && s[n] == '$' {
			tag := s[:n+1]
			return wordQuoted, min(len(s), len(tag)+strings.Index(s[len(tag):]+tag, tag)+len(tag))
		}

		if n == 1 || !isDigit(s[1]) {
			return wordOther, 1
		}

		return wordParam, n
	case isDigit(c) || !isName(c):
		return wordOther, 1
	}

	return wordName, nameLen(s)
}

func nameLen(s string) int {
	n := 0
	for n < len(s) && (isName(s[n]) || isDigit(s[n])) {
		n++
	}

	return n
}

func isName(c byte) bool {
	return c == '_' || c|0x20 >= 'a' && c|0x20 <= 'z' || c >= 0x80
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }
