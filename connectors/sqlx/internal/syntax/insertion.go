package syntax

import "github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"

// Insertion is the text around the rows of a statement.
type Insertion struct {
	Head, Tail string
	// Single means that each row is a whole statement.
	Single bool
}

// NewInsertion splits a statement into the text around its rows, and the text around the
// values of a row.
func NewInsertion(stmt *Statement, d dialect.Dialect) (out Insertion, around []string) {
	row := stmt.group
	if row == "" {
		out.Single, row = true, stmt.SQL
	} else {
		out.Head, out.Tail = stmt.head, stmt.Tail
	}

	from := 0
	for _, word := range SplitWords(row, d) {
		if word.Kind == WordParam {
			// The space separates the value from a preceding "-" or "x". Otherwise "--5" would be a comment, and
			// x'5' would be binary.
			around = append(around, row[from:word.From]+" ")
			from = word.To
		}
	}

	return out, append(around, row[from:])
}
