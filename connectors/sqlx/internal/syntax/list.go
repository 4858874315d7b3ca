package syntax

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
)

// ListSeparator is between the statements of an insert_query that is a list. The tag of that key has the same text.
const ListSeparator = ";\x00"

// listedVerbs are the words that a statement of a list may begin with.
var listedVerbs = append(slices.Clone(rowStatements), "CALL")

// ParseList parses the statements that write one record. Unlike a single statement, some of them may have no token.
func ParseList(list string, d dialect.Dialect) (statements []*Statement, err error) {
	for query := range strings.SplitSeq(list, ListSeparator) {
		stmt, err := parseListed(query, d)
		if err != nil {
			return nil, InStatement(len(statements)+1, err)
		}

		stmt.Number = len(statements) + 1
		statements = append(statements, stmt)
	}

	if !slices.ContainsFunc(statements, func(stmt *Statement) bool { return len(stmt.Tokens) > 0 }) {
		return nil, errNoToken
	}

	return statements, nil
}

func parseListed(query string, d dialect.Dialect) (*Statement, error) {
	stmt, err := ParseQuery(query, d)
	if errors.Is(err, errSeveralStatements) {
		return nil, fmt.Errorf("%w (give each its own entry)", err)
	} else if err != nil {
		return nil, err
	}

	switch words := SplitWords(stmt.SQL, d); {
	case len(words) == 0:
		return nil, errors.New("is empty")
	case !words[0].IsAnyKeyword(listedVerbs...):
		return nil, fmt.Errorf("%.20s could end or outlast the transaction: use only %s", strings.ToUpper(words[0].Text), strings.Join(listedVerbs, ", "))
	}

	return admitWholeTransactions(stmt, d), nil
}

// InStatement adds the number of a statement of a list to an error, which may be nil.
func InStatement(number int, err error) error {
	if err == nil {
		return nil
	}

	return fmt.Errorf("statement %d: %w", number, err)
}
