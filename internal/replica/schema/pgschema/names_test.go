package pgschema

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

func FuzzReplaceNames(f *testing.F) {
	f.Add("sales", "orders")
	f.Add(`it's`, `a"."b'::"regclass"`)
	f.Fuzz(func(t *testing.T, schema, table string) {
		from, to := postgres.Quote(schema, table), postgres.Quote(schema+"2", table)
		statement := func(name string) string {
			return "SELECT " + name + `."id", ` + postgres.QuoteText(name) + `::"regclass", ` + postgres.QuoteText(from) + `::"text" FROM ` + name
		}

		if got := replaceNames(statement(from), map[string]string{from: to}); got != statement(to) {
			t.Errorf("got %s, want %s", got, statement(to))
		}

		if keyOf(KindTable, from) == keyOf(KindTable, postgres.Quote(schema+"."+table)) {
			t.Errorf("%s has the key of another name", from)
		}
	})
}
