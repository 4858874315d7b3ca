package expr

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/sqllex"
	"github.com/mqbridge/mqb/message"
)

// SQL is a query with ${…} tokens. The text around the tokens does not change.
type SQL struct {
	// Segments are the texts before, between and after the tokens: len(Tokens) + 1 of
	// them.
	Segments []string
	Tokens   []Token
}

// Text returns the query with $1, $2, … instead of the tokens. A digit directly after a
// token is kept separate from the number of the parameter.
func (q *SQL) Text() string {
	var b strings.Builder
	for i, s := range q.Segments {
		if i > 0 {
			b.WriteByte('$')
			b.WriteString(strconv.Itoa(i))
			if s != "" && s[0] >= '0' && s[0] <= '9' {
				b.WriteByte(' ')
			}
		}

		b.WriteString(s)
	}

	return b.String()
}

// ParseSQL parses a query. As in PostgreSQL, it ignores tokens in string literals,
// quoted names, comments and dollar quotes. It refuses parameters such as $1, because
// tokens use these names. It also refuses "| raw", which would allow SQL injection.
func ParseSQL(query string) (*SQL, error) { return ParseSQLEnv(query, osEnv) }

// ParseSQLEnv is ParseSQL with the environment of ${env:NAME}.
func ParseSQLEnv(query string, env LookupEnv) (*SQL, error) {
	return parseSQL(sqllex.Postgres, query, env)
}

// ParseSQLOf is ParseSQL with the comments, quotes and escapes of a database.
func ParseSQLOf(system message.System, query string) (*SQL, error) {
	return parseSQL(sqllex.Of(system), query, osEnv)
}

func parseSQL(dialect sqllex.Dialect, query string, env LookupEnv) (_ *SQL, err error) {
	q, start := &SQL{}, 0
	for at := 0; at < len(query); {
		rest, word := query[at:], dialect.At(query, at)
		switch {
		case word.Unclosed != "":
			err = unclosedError(word)
		case len(rest) > 1 && rest[0] == '$' && rest[1]-'0' <= 9:
			err = fmt.Errorf("parameters are written as ${…}, not as %s", rest[:2])
		case strings.HasPrefix(rest, "${"):
			word.To = at + strings.IndexByte(rest, '}') + 1
			q.Segments, start = append(q.Segments, query[start:at]), word.To
			err = q.addToken(query[at:word.To], env)
		}

		if err != nil {
			return nil, fmt.Errorf("sql: character %d: %w", utf8.RuneCountInString(query[:at])+1, err)
		}

		at = word.To
	}

	q.Segments = append(q.Segments, query[start:])

	return q, nil
}

// addToken takes ${…}, or "" if the closing brace is missing.
func (q *SQL) addToken(text string, env LookupEnv) error {
	if text == "" {
		return errors.New("${ is never closed")
	}

	token, err := new(Template).compileToken(text[2:len(text)-1], env)
	switch {
	case errors.Is(err, errNotToken), token.generate != nil:
		return fmt.Errorf("%s names no payload, metadata, message or env", text)
	case err != nil:
		return err
	case token.Base64:
		return errors.New("base64 isn't available in queries (use the function of the database)")
	case token.Raw:
		return errors.New("raw would put a message's text into the query")
	}

	q.Tokens = append(q.Tokens, token)

	return nil
}

func unclosedError(word sqllex.Token) error {
	if word.Kind == sqllex.Comment {
		return errors.New("a comment is never closed")
	}

	return fmt.Errorf("%s is never closed", word.Unclosed)
}

// SkipQuoted returns the end of the literal, quoted name, comment or dollar
// quote that begins at i, or i if none does.
func SkipQuoted(s string, i int) (int, error) {
	from, followsWord := i, i > 0 && sqllex.IsWordByte(s[i-1])
	switch {
	case sqllex.IsWordByte(s[i]), s[i] == '$' && followsWord:
		return i, nil
	case s[i] == '\'' && followsWord && s[i-1]|0x20 == 'e' && (i == 1 || !sqllex.IsWordByte(s[i-2])):
		from-- // E'…'
	}

	switch word := sqllex.Postgres.At(s, from); {
	case word.Unclosed != "":
		return 0, unclosedError(word)
	case word.Kind == sqllex.Quoted, word.Kind == sqllex.Comment:
		return word.To, nil
	}

	return i, nil
}
