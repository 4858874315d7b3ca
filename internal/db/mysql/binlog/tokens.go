package binlog

import (
	"slices"
	"strings"
)

// token is a word, a quoted name, a text or a sign of a statement.
type token struct {
	text  string
	quote byte // that the text had, or 0
}

// is reports whether the token is one of some keywords or signs.
func (t token) is(words ...string) bool {
	return t.quote == 0 && slices.ContainsFunc(words, func(word string) bool { return strings.EqualFold(t.text, word) })
}

func (t token) isName() bool {
	return t.quote == '`' || t.quote == '"' || t.quote == 0 && t.text != "" && isWordByte(t.text[0])
}

func isWordByte(b byte) bool {
	return b >= 0x80 || b == '_' || b == '$' || '0' <= b && b <= '9' || 'a' <= b|0x20 && b|0x20 <= 'z'
}

func tokenize(query string, session Session) (tokens []token) {
	scanTokens(query, session, func(next token, _, _ int) { tokens = append(tokens, next) })
	return tokens
}

// scanTokens splits a statement. Comments are left out, except those that the server runs: /*!50100 … */.
func scanTokens(query string, session Session, use func(next token, start, end int)) {
	isInCode := false // of such a comment
	for size := len(query); query != ""; {
		start := size - len(query)
		switch first := query[0]; {
		case first <= ' ':
			query = query[1:]
		case strings.HasPrefix(query, "/*!"), strings.HasPrefix(query, "/*M!"):
			_, query, _ = strings.Cut(query, "!")
			query, isInCode = strings.TrimLeft(query, "0123456789"), true
		case strings.HasPrefix(query, "*/") && isInCode:
			query, isInCode = query[2:], false
		case strings.HasPrefix(query, "/*"):
			_, query, _ = strings.Cut(query[2:], "*/")
		case first == '#', strings.HasPrefix(query, "--") && (len(query) == 2 || query[2] <= ' '):
			_, query, _ = strings.Cut(query, "\n")
		case first == '`' || first == '"' || first == '\'':
			var text string
			text, query = cutQuoted(query, !session.noEscapes && (first == '\'' || first == '"' && !session.ansiQuotes))
			use(token{text: text, quote: first}, start, size-len(query))
		default:
			end := 1
			for isWordByte(first) && end < len(query) && isWordByte(query[end]) {
				end++
			}

			use(token{text: query[:end]}, start, start+end)
			query = query[end:]
		}
	}
}

// cutQuoted returns what is between the quotes at the start of a query, and the rest.
func cutQuoted(query string, hasEscapes bool) (text, rest string) {
	quote := query[:1]
	for i := 1; i < len(query); i++ {
		switch {
		case query[i] == '\\' && hasEscapes, query[i] == quote[0] && strings.HasPrefix(query[i+1:], quote):
			i++
		case query[i] == quote[0]:
			return strings.ReplaceAll(query[1:i], quote+quote, quote), query[i+1:]
		}
	}

	return query[1:], ""
}

// parser moves through the tokens of a statement.
type parser struct {
	tokens  []token
	schema  string // of names without one
	session Session

	effects       []Effect
	alteration    *Alteration
	isConditional bool
}

// peek returns an empty token at the end.
func (p *parser) peek() token {
	if len(p.tokens) == 0 {
		return token{}
	}

	return p.tokens[0]
}

func (p *parser) next() token {
	next := p.peek()
	p.tokens = p.tokens[min(1, len(p.tokens)):]
	return next
}

// accept skips some keywords or signs if all of them come next.
func (p *parser) accept(words ...string) bool {
	for i, word := range words {
		if i >= len(p.tokens) || !p.tokens[i].is(word) {
			return false
		}
	}

	p.tokens = p.tokens[len(words):]
	return true
}

// skipAny skips optional keywords.
func (p *parser) skipAny(words ...string) {
	for p.peek().is(words...) {
		p.next()
	}
}

// skip skips a token, or all of a group in parentheses.
func (p *parser) skip() {
	for depth := 0; len(p.tokens) > 0; {
		if next := p.next(); next.is("(") {
			depth++
		} else if next.is(")") {
			depth--
		}

		if depth <= 0 {
			return
		}
	}
}

// skipTo moves to the first of some keywords or signs outside of parentheses, and reports whether there is one.
func (p *parser) skipTo(words ...string) bool {
	for len(p.tokens) > 0 && !p.peek().is(words...) {
		p.skip()
	}

	return len(p.tokens) > 0
}

// list takes the remaining tokens, and returns a parser for each part between commas.
func (p *parser) list() (parts []*parser) {
	for len(p.tokens) > 0 {
		rest := p.tokens
		p.skipTo(",")
		parts = append(parts, &parser{tokens: rest[:len(rest)-len(p.tokens)], schema: p.schema, session: p.session})
		p.next()
	}

	return parts
}

// has reports whether one of some keywords is among the remaining tokens.
func (p *parser) has(words ...string) bool {
	return slices.ContainsFunc(p.tokens, func(t token) bool { return t.is(words...) })
}

// path reads names with dots between them.
func (p *parser) path() (names []string) {
	for p.peek().isName() {
		if names = append(names, p.next().text); !p.accept(".") {
			break
		}
	}

	return names
}

// table reads the name of a table.
func (p *parser) table() Name {
	switch path := p.path(); len(path) {
	case 0:
		return Name{}
	case 1:
		return Name{p.schema, path[0]}
	default:
		return Name{path[0], path[1]}
	}
}
