package binlog

import "strings"

// Word is a keyword, a name, a text or a sign, with its place in a statement.
type Word struct {
	// Text has no quotes. Quote is ` for a quoted name, ' for a text, and otherwise 0.
	Text       string
	Quote      byte
	Start, End int
}

// Is reports whether the word is one of some keywords or signs.
func (w Word) Is(words ...string) bool { return token{w.Text, w.Quote}.is(words...) }

// IsName reports whether the word can be a name.
func (w Word) IsName() bool { return token{w.Text, w.Quote}.isName() }

// SplitWords splits a statement as a session with a sql_mode would. It leaves out the comments that the server ignores.
func SplitWords(statement, mode string) (words []Word) {
	session := Session{ansiQuotes: strings.Contains(mode, "ANSI_QUOTES"), noEscapes: strings.Contains(mode, "NO_BACKSLASH_ESCAPES")}
	scanTokens(statement, session, func(next token, start, end int) {
		switch {
		case next.quote != '"':
		case session.ansiQuotes:
			next.quote = '`'
		default:
			next.quote = '\''
		}

		words = append(words, Word{next.text, next.quote, start, end})
	})

	return words
}
