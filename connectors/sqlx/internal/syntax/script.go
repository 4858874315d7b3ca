package syntax

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/route"
)

// rowStatements are the statements that can't end a transaction.
var rowStatements = []string{"INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE", "SELECT", "WITH"}

// SplitStatements returns the statements of before_load or after_load.
func SplitStatements(text string, d dialect.Dialect) (statements []string, err error) {
	if _, err := route.ParseSQLOf(d.System(), text); err != nil {
		return nil, err
	}

	from := -1
	for _, word := range append(SplitWords(text, d), Word{Kind: wordOther, Text: ";", From: len(text)}) {
		switch {
		case word.Kind == wordOther && word.Text == ";":
			if from >= 0 {
				statements = append(statements, text[from:word.From])
			}

			from = -1
		case from < 0 && !slices.Contains(rowStatements, strings.ToUpper(word.Text)):
			return nil, fmt.Errorf("%s could end the transaction of the load: use only %s", strings.ToUpper(word.Text), strings.Join(rowStatements, ", "))
		case from < 0:
			from = word.From
		}
	}

	return statements, nil
}
