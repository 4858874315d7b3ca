package postgres

import (
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// GrantHint names the grant that an error asks for, or returns "". It knows the server's own functions and catalogs,
// which some administrators withhold. Only the English text of an error says which one was refused.
func GrantHint(err error, role string) string {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || failure.Code != CodeNoRights {
		return ""
	}

	kind, name, _ := strings.Cut(strings.TrimPrefix(failure.Message, "permission denied for "), " ")
	right := map[string]string{"function": "EXECUTE ON FUNCTION", "view": "SELECT ON", "table": "SELECT ON"}[kind]
	if right == "" || !strings.HasPrefix(name, "pg_") {
		return ""
	}

	return "run GRANT " + right + " " + name + " TO " + Quote(role)
}
