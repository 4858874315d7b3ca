package syntax

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/text/sqllex"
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
	wordOther           // digits, or one character of punctuation
)

// IsKeyword compares an unquoted word, in any letter case.
func (w Word) IsKeyword(keyword string) bool {
	return w.Kind == WordName && strings.EqualFold(w.Text, keyword)
}

// Name returns the name that a word stands for, without its quotes.
func (w Word) Name() string {
	if w.Kind != wordQuoted || len(w.Text) < 2 {
		return w.Text
	}

	return sqllex.Token{Kind: sqllex.Quoted, Text: w.Text}.Content()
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
func SplitWords(s string, d dialect.Dialect) (words []Word) {
	for at, lexer := 0, sqllex.Of(d.System()); at < len(s); {
		token := lexer.At(s, at)
		word := Word{Kind: wordOther, From: at, To: token.To}
		switch digits := len(s[at+1:]) - len(strings.TrimLeft(s[at+1:], "0123456789")); {
		case s[at] == '$' && digits > 0:
			word.Kind, word.To = WordParam, at+1+digits
		case s[at]-'0' <= 9:
			word.To = at + 1 + digits // a keyword may follow directly, as in 1.5INTO
		case token.Kind == sqllex.Word:
			word.Kind = WordName
		case token.Kind == sqllex.Quoted:
			word.Kind = wordQuoted
		}

		if word.Text, at = s[at:word.To], word.To; token.Kind > sqllex.Comment {
			words = append(words, word)
		}
	}

	return words
}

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
