//go:build servers

package postgrescdc_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestWarningsNameTheTablesThatNeedWholeRows(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), `CREATE TABLE small (id int PRIMARY KEY, n int); CREATE TABLE large (id int PRIMARY KEY, n int, body text);
		CREATE TABLE whole (LIKE large INCLUDING ALL); ALTER TABLE whole REPLICA IDENTITY FULL;
		CREATE TABLE swaps (id int PRIMARY KEY DEFERRABLE); ALTER TABLE swaps REPLICA IDENTITY FULL`)

	for _, test := range []struct{ table, steps, key, want string }{
		{"small", "{filter: n == 1}", "id", ""},
		{"small", "{rename: {n: k}}", "k", `needs column "n", which deletes lack`},
		{"large", "{mask: body}", "id", ""},
		{"large", "{filter: n == 1}", "id", "must be whole (run ALTER TABLE public.large REPLICA IDENTITY FULL)"},
		{"swaps", "", "id", "swaps: the primary key is DEFERRABLE"},
		{"whole", "{filter: n == 1}", "n", ""},
	} {
		spec, err := route.DecodeRoute("r", fmt.Sprintf(`
input: {postgres_cdc: {url: %q, publication: p, slot_name: s, create_publication: true, publication_tables: %s}, steps: [%s]}
output: {sqlx: {url: "sqlite:///unused.db", table: t, columns: auto, key: %q}}`, db.readerURL, test.table, test.steps, test.key), builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		source, err := builtin.Registry().Source(spec, connectors.Env{})
		if err != nil {
			t.Fatal(err)
		}

		warnings, err := source.(connectors.Warner).Warnings(t.Context())
		if said := strings.Join(warnings, "\n"); err != nil || !strings.Contains(said, test.want) || (said == "") != (test.want == "") {
			t.Errorf("%s with %s: %q, %v", test.table, test.steps, said, err)
		}
	}
}
