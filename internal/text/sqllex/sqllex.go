// Package sqllex splits SQL into tokens. It is the only code that knows where the comments, texts and
// quoted names of each database end. Text that is never closed reaches to the end, so no input fails.
package sqllex

import (
	"iter"
	"strings"

	"github.com/mqbridge/mqb/message"
)

// Dialect has the rules of a database. The zero value has only those that all of them share.
type Dialect struct {
	// Quotes are the characters that begin a text or a name, besides ' and ".
	Quotes string
	// Escaping are the quotes within which a backslash escapes the next character.
	Escaping string
	// RunsComments treats the content of /*!50100 … */ as code, as MySQL does.
	RunsComments bool

	lineComments    []string // besides --
	dashesNeedSpace bool     // 1--1 is a subtraction
	endsLineAtCR    bool
	nestsComments   bool
	hasDollarQuotes bool // $tag$…$tag$
	hasEscapeTexts  bool // E'…'
}

// The dialects. MySQL also stands for MariaDB, with the default sql_mode.
var (
	Postgres   = Dialect{endsLineAtCR: true, nestsComments: true, hasDollarQuotes: true, hasEscapeTexts: true}
	MySQL      = Dialect{Quotes: "`", Escaping: `'"`, lineComments: []string{"#"}, dashesNeedSpace: true}
	SQLite     = Dialect{Quotes: "`["}
	ClickHouse = Dialect{Quotes: "`", Escaping: "'\"`", lineComments: []string{"# ", "#!", "//"}, nestsComments: true, hasDollarQuotes: true}
)

// Of returns the dialect of a system. For those without SQL it is Postgres.
func Of(system message.System) Dialect {
	switch system {
	case message.SystemMySQL:
		return MySQL
	case message.SystemSQLite:
		return SQLite
	case message.SystemClickHouse:
		return ClickHouse
	}

	return Postgres
}

// Kind is the kind of a token.
type Kind uint8

// The kinds.
const (
	Space Kind = iota
	Comment
	Quoted // a text or a name, with its quotes
	Word   // a keyword, a name or digits
	Sign   // any other single byte
)

// Token is the text at [From, To) of a statement.
type Token struct {
	Kind     Kind
	Text     string
	From, To int
	// Unclosed is the beginning of a quote or a comment that has no end, such as ' or /*.
	Unclosed string
}

// Tokens yields the tokens of a statement, without spaces and comments.
func (d Dialect) Tokens(sql string) iter.Seq[Token] {
	return func(yield func(Token) bool) {
		isInCode := false // of a comment
		for at := 0; at < len(sql); {
			switch rest := sql[at:]; {
			case d.RunsComments && (strings.HasPrefix(rest, "/*!") || strings.HasPrefix(rest, "/*M!")):
				_, code, _ := strings.Cut(rest, "!")
				at, isInCode = len(sql)-len(strings.TrimLeft(code, "0123456789")), true
			case isInCode && strings.HasPrefix(rest, "*/"):
				at, isInCode = at+len("*/"), false
			default:
				token := d.At(sql, at)
				if at = token.To; token.Kind > Comment && !yield(token) {
					return
				}
			}
		}
	}
}

// At returns the token that begins at sql[from]. A word ends before ${, which begins a token of a template.
func (d Dialect) At(sql string, from int) Token {
	kind, length, opening := d.measure(sql[from:])
	if length >= 0 {
		return Token{Kind: kind, Text: sql[from : from+length], From: from, To: from + length}
	}

	return Token{Kind: kind, Text: sql[from:], From: from, To: len(sql), Unclosed: opening}
}

// measure returns the length of the first token, or -1 if opening is never closed.
func (d *Dialect) measure(s string) (kind Kind, length int, opening string) {
	switch first := s[0]; {
	case first <= ' ':
		return Space, 1, ""
	case first == '\'', first == '"', strings.IndexByte(d.Quotes, first) >= 0:
		return Quoted, quotedLength(s, 0, strings.IndexByte(d.Escaping, first) >= 0), s[:1]
	case d.hasEscapeTexts && first|0x20 == 'e' && strings.HasPrefix(s[1:], "'"):
		return Quoted, quotedLength(s, 1, true), "'"
	case d.hasDollarQuotes && first == '$':
		if tag := dollarTag(s); tag != "" {
			return Quoted, lengthUpTo(s, len(tag), tag), tag
		}

		return Sign, 1, ""
	case wordLength(s[:min(2, len(s))]) > 0:
		return Word, wordLength(s), ""
	case strings.HasPrefix(s, "/*"):
		return Comment, d.commentLength(s), "/*"
	case d.beginsLineComment(s):
		for length < len(s) && s[length] != '\n' && (s[length] != '\r' || !d.endsLineAtCR) {
			length++
		}

		return Comment, length, ""
	}

	return Sign, 1, ""
}

func (d *Dialect) beginsLineComment(s string) bool {
	for _, prefix := range d.lineComments {
		if strings.HasPrefix(s, prefix) {
			return true
		}
	}

	return strings.HasPrefix(s, "--") && (!d.dashesNeedSpace || len(s) == 2 || s[2] <= ' ')
}

func (d *Dialect) commentLength(s string) int {
	for i, depth := len("/*"), 1; i+1 < len(s); i++ {
		switch pair := s[i : i+2]; {
		case pair == "/*" && d.nestsComments:
			depth, i = depth+1, i+1
		case pair == "*/":
			if depth, i = depth-1, i+1; depth == 0 {
				return i + 1
			}
		}
	}

	return -1
}

// quotedLength measures a token whose quote is at s[open]. Only brackets can't be doubled.
func quotedLength(s string, open int, hasEscapes bool) int {
	quote := s[open]
	if quote == '[' {
		return lengthUpTo(s, 1, "]")
	}

	for i := open + 1; i < len(s); i++ {
		switch {
		case hasEscapes && s[i] == '\\', s[i] == quote && i+1 < len(s) && s[i+1] == quote:
			i++
		case s[i] == quote:
			return i + 1
		}
	}

	return -1
}

func lengthUpTo(s string, from int, closing string) int {
	if n := strings.Index(s[from:], closing); n >= 0 {
		return from + n + len(closing)
	}

	return -1
}

// dollarTag returns the $tag$ at the beginning of s, or "".
func dollarTag(s string) string {
	end := 1
	for end < len(s) && IsWordByte(s[end]) {
		end++
	}

	if end == len(s) || s[end] != '$' || s[1]-'0' <= 9 {
		return ""
	}

	return s[:end+1]
}

func wordLength(s string) (n int) {
	for n < len(s) && (IsWordByte(s[n]) || s[n] == '$' && !strings.HasPrefix(s[n:], "${")) {
		n++
	}

	return n
}

// IsWordByte reports whether c is a letter, a digit or an underscore. Any byte beyond ASCII counts as a letter.
func IsWordByte(c byte) bool { return c == '_' || c >= 0x80 || c-'0' <= 9 || (c|0x20)-'a' < 26 }

// Content returns a token without its quotes, and with doubled ones single. Backslashes stay.
func (t Token) Content() string {
	switch {
	case t.Kind != Quoted:
		return t.Text
	case t.Unclosed != "":
		return t.Text[1:]
	}

	quote := t.Text[len(t.Text)-1:]

	return strings.ReplaceAll(t.Text[1:len(t.Text)-1], quote+quote, quote)
}

// Cut cuts at the first of some separators that is outside of quotes, comments and brackets. after begins with it.
func (d Dialect) Cut(sql string, separators ...string) (before, after string) {
	for at, depth := 0, 0; at < len(sql); {
		for _, separator := range separators {
			if depth == 0 && strings.HasPrefix(sql[at:], separator) {
				return sql[:at], sql[at:]
			}
		}

		token := d.At(sql, at)
		switch at = token.To; token.Text {
		case "(", "[":
			depth++
		case ")", "]":
			depth--
		}
	}

	return sql, ""
}
