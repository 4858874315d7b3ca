package syntax

import (
	"errors"
	"slices"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
)

// ParseSelect checks that a text is a single SELECT, and returns it without its semicolon. Only the server can tell
// whether it writes, for example in a function.
func ParseSelect(text string, d dialect.Dialect) (string, error) {
	words := SplitWords(text, d)
	for len(words) > 0 && words[len(words)-1].Text == ";" {
		text, words = text[:words[len(words)-1].From], words[:len(words)-1]
	}

	switch {
	case len(words) == 0 || words[0].Text != "(" && !words[0].IsAnyKeyword("SELECT", "WITH", "VALUES", "TABLE"):
		return "", errors.New("is not a SELECT")
	case slices.ContainsFunc(words, func(word Word) bool { return word.Text == ";" }):
		return "", errors.New("has several statements")
	case slices.ContainsFunc(words, func(word Word) bool { return word.IsKeyword("INTO") }):
		return "", errors.New("would write with INTO") // a read-only transaction of MySQL allows INTO OUTFILE
	case slices.ContainsFunc(words, func(word Word) bool { return word.Text == "?" && d != dialect.Postgres }):
		return "", errors.New("has a parameter")
	}

	return text, nil
}
