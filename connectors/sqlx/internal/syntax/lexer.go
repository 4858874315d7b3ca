package syntax

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/route"
)

// Word is one word of a query, at position [from, to).
type Word struct {
	Kind     WordKind
	Text     string
	From, To int
}

// WordKind tells names from parameters, quoted texts and punctuation.
type WordKind uint8

const (
	WordName   WordKind = iota
	WordParam           // $1
	wordQuoted          // 'text', "name", $$text$$
	wordOther           // one character of punctuation or of a number
)

// IsKeyword compares an unquoted word, in any letter case.
func (w Word) IsKeyword(keyword string) bool {
	return w.Kind == WordName && strings.EqualFold(w.Text, keyword)
}

// Name returns the name that a word stands for, without its quotes.
func (w Word) Name() string {
	if w.Kind != wordQuoted {
		return w.Text
	}

	inner, quote := w.Text[1:len(w.Text)-1], w.Text[len(w.Text)-1:]
	return strings.ReplaceAll(inner, quote+quote, quote)
}

// NestingChange is +1 for an opening parenthesis and -1 for a closing one.
func (w Word) NestingChange() int {
	switch {
	case w.Kind != wordOther:
		return 0
	case w.Text == "(":
		return 1
	case w.Text == ")":
		return -1
	}

	return 0
}

// SplitWords splits a query into words, without white space and comments. A quote or comment that
// is never closed reaches to the end.
func SplitWords(s string, d dialect.Dialect) []Word {
	var words []Word
	for at := 0; at < len(s); {
		kind, n := wordAt(s[at:], d)
		if n > 0 {
			words = append(words, Word{Kind: kind, Text: s[at : at+n], From: at, To: at + n})
			at += n
		} else {
			at -= n
		}
	}

	return words
}

// wordAt returns the kind and length of the word at the start of s. A negative length means
// text to skip.
func wordAt(s string, d dialect.Dialect) (WordKind, int) {
	c := s[0]
	switch {
	case strings.IndexByte(" \t\r\n\f\v", c) >= 0:
		return 0, -1
	case strings.HasPrefix(s, "--"), strings.HasPrefix(s, "/*"):
		end, err := route.SkipQuoted(s, 0)
		if err != nil {
			end = len(s)
		}

		return 0, -end
	case d == dialect.MySQL && c == '#':
		return 0, -len(s[:strings.IndexAny(s+"\n", "\r\n")])
	case c == '\'' || c == '"':
		return wordQuoted, dialect.QuoteLen(s, 0, d == dialect.MySQL)
	case d != dialect.Postgres && c == '`':
		return wordQuoted, dialect.QuoteLen(s, 0, false)
	case d == dialect.SQLite && c == '[':
		return wordQuoted, min(len(s), strings.IndexByte(s+"]", ']')+1)
	case (c == 'e' || c == 'E') && len(s) > 1 && s[1] == '\'':
		return wordQuoted, dialect.QuoteLen(s, 1, true)
	case c == '$':
		n := nameLen(s[1:]) + 1
		if d == dialect.Postgres && n < len(s) && s[n] == '$' {
			tag := s[:n+1]
			return wordQuoted, min(len(s), len(tag)+strings.Index(s[len(tag):]+tag, tag)+len(tag))
		}

		if n == 1 || !isDigit(s[1]) {
			return wordOther, 1
		}

		return WordParam, n
	case isDigit(c) || !isName(c):
		return wordOther, 1
	}

	return WordName, nameLen(s)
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

// IsAnyKeyword is IsKeyword for several.
func (w Word) IsAnyKeyword(keywords ...string) bool {
	return slices.ContainsFunc(keywords, w.IsKeyword)
}

// BracketChange is NestingChange for ARRAY[1, 2].
func BracketChange(w Word) int {
	switch w.Text {
	case "[":
		return 1
	case "]":
		return -1
	}

	return 0
}
