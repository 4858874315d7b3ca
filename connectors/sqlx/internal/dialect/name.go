package dialect

import (
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/text/sqllex"
)

// TableName is the name of a table in the spelling of the database.
type TableName struct {
	Schema string // "": use the search path
	Table  string
}

// ParseTableName reads t, s.t, "t.1" and "s"."t.1".
func ParseTableName(s string) (TableName, error) {
	var parts []string
	for rest := s; ; {
		var part string
		if strings.HasPrefix(rest, `"`) {
			quoted := sqllex.Postgres.At(rest, 0)
			if quoted.Unclosed != "" {
				return TableName{}, fmt.Errorf("%s: a quote is never closed", s)
			}

			part, rest = quoted.Content(), rest[quoted.To:]
		} else {
			n := strings.IndexByte(rest+".", '.')
			part, rest = rest[:n], rest[n:]
		}

		if part == "" || strings.IndexByte(part, 0) >= 0 {
			return TableName{}, fmt.Errorf("%q is not a valid table name", s)
		}

		parts = append(parts, part)
		if rest == "" {
			break
		}

		if rest[0] != '.' || len(parts) == 2 {
			return TableName{}, fmt.Errorf("%s: want table or schema.table", s)
		}

		rest = rest[1:]
	}

	if len(parts) == 1 {
		return TableName{Table: parts[0]}, nil
	}

	return TableName{Schema: parts[0], Table: parts[1]}, nil
}
