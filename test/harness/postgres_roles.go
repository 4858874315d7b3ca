package harness

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
)

// PostgresRights are the least rights that the docs name for an endpoint.
type PostgresRights struct {
	attributes, onTables string
	// mayCreate allows temporary tables, and tables in the schema public.
	mayCreate bool
}

var (
	// PostgresChangeReader is for postgres_cdc. It can't create a publication.
	PostgresChangeReader = PostgresRights{attributes: "REPLICATION", onTables: "SELECT"}
	// PostgresReader is for the sqlx input.
	PostgresReader = PostgresRights{onTables: "SELECT"}
	// PostgresWriter is for the sqlx output, which creates the table for its positions.
	PostgresWriter = PostgresRights{onTables: "SELECT, INSERT, UPDATE, DELETE", mayCreate: true}
)

var postgresRoles atomic.Int64

// PostgresRole creates a role and returns its URL. url is the superuser's URL of a database. The
// rights apply to the tables in the schema public, and to all that the superuser creates later.
func PostgresRole(t testing.TB, url string, rights PostgresRights) string {
	t.Helper()
	role := fmt.Sprintf("role%d", postgresRoles.Add(1))
	database := PostgresValue[string](t, url, "SELECT quote_ident(current_database())")
	sql := `CREATE ROLE %[1]s LOGIN %[2]s;
		REVOKE TEMPORARY ON DATABASE %[4]s FROM PUBLIC;
		GRANT %[3]s ON ALL TABLES IN SCHEMA public TO %[1]s;
		ALTER DEFAULT PRIVILEGES GRANT %[3]s ON TABLES TO %[1]s;
		ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO %[1]s;`
	if rights.mayCreate {
		sql += `GRANT TEMPORARY ON DATABASE %[4]s TO %[1]s;
			GRANT CREATE ON SCHEMA public TO %[1]s;
			GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO %[1]s;
			ALTER DEFAULT PRIVILEGES GRANT USAGE ON SEQUENCES TO %[1]s`
	}

	PostgresExec(t, url, fmt.Sprintf(sql, role, rights.attributes, rights.onTables, database))
	return strings.Replace(url, "//postgres@", "//"+role+"@", 1)
}
