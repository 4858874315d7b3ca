package syntax

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
)

func FuzzParseSelect(f *testing.F) {
	for _, text := range []string{"SELECT ';'; -- end", "SELECT 1 /* open", `(SELECT 'it\'s') # ;`, "WITH a AS (SELECT $$;", ";;"} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		for _, d := range []dialect.Dialect{dialect.Postgres, dialect.MySQL, dialect.SQLite} {
			query, err := ParseSelect(text, d)
			if again, _ := ParseSelect(query, d); err == nil && (again != query || !strings.HasPrefix(text, query)) {
				t.Errorf("%q became %q, and then %q", text, query, again)
			}
		}
	})
}
