package dialect

import (
	"fmt"
	"strings"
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
			n := QuoteLen(rest, 0, false)
			if n < 2 || rest[n-1] != '"' {
				return TableName{}, fmt.Errorf("%s: a quote is never closed", s)
			}

			part, rest = strings.ReplaceAll(rest[1:n-1], `""`, `"`), rest[n:]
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

// QuoteLen returns the end of the quoted text that begins at s[prefix], or len(s) if it is never closed.
func QuoteLen(s string, prefix int, backslashes bool) int {
	quote := s[prefix]
	for i := prefix + 1; i < len(s); i++ {
		switch {
		case backslashes && s[i] == '\\', s[i] == quote && i+1 < len(s) && s[i+1] == quote:
			i++
		case s[i] == quote:
			return i + 1
		}
	}

	return len(s)
}
