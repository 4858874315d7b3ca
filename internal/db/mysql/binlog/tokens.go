package binlog

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/sqllex"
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
	return t.quote == '`' || t.quote == '"' || t.quote == 0 && t.text != "" && (sqllex.IsWordByte(t.text[0]) || t.text[0] == '$')
}

func tokenize(query string, session Session) (tokens []token) {
	scanTokens(query, session, func(next token, _, _ int) { tokens = append(tokens, next) })
	return tokens
}

// scanTokens splits a statement. Comments are left out, except those that the server runs: /*!50100 … */.
func scanTokens(query string, session Session, use func(next token, start, end int)) {
	dialect := sqllex.MySQL
	if dialect.RunsComments = true; session.noEscapes {
		dialect.Escaping = ""
	} else if session.ansiQuotes {
		dialect.Escaping = "'"
	}

	for next := range dialect.Tokens(query) {
		if next.Kind == sqllex.Quoted {
			use(token{text: next.Content(), quote: next.Text[0]}, next.From, next.To)
		} else {
			use(token{text: next.Text}, next.From, next.To)
		}
	}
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
