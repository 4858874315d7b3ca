package create

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
)

// innoDBColumns are names that MySQL's engine keeps for itself.
var innoDBColumns = []string{"db_row_id", "db_trx_id", "db_roll_ptr", "fts_doc_id"}

// nameProblem says why a column can't have a name, or returns "".
func nameProblem(d dialect.Dialect, name string) string {
	isRefused := func(letter rune) bool {
		return unicode.IsControl(letter) || d == dialect.MySQL && utf8.RuneLen(letter) == utf8.UTFMax
	}

	switch {
	case name == "":
		return "is empty"
	case d == dialect.Postgres && len(name) > maxNameBytes:
		return fmt.Sprintf("is longer than %d bytes", maxNameBytes)
	case utf8.RuneCountInString(name) > maxNameChars:
		return fmt.Sprintf("is longer than %d characters", maxNameChars)
	case strings.ContainsFunc(name, isRefused):
		return "has a character that is not allowed"
	case d == dialect.Postgres && slices.Contains(systemColumns, name), d == dialect.MySQL && slices.Contains(innoDBColumns, strings.ToLower(name)):
		return "is reserved by the server"
	}

	return ""
}
