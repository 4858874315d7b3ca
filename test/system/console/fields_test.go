//go:build servers

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestDroppedAndMissingFieldsShowEverywhereUntilTheyAreFixed(t *testing.T) {
	t.Parallel()
	node, database := startNode(t), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, "CREATE TABLE orders (id int PRIMARY KEY, email text, twice int GENERATED ALWAYS AS (2 * id) STORED)")

	input, err := os.Create(filepath.Join(t.TempDir(), "orders.jsonl"))
	fleettest.Must(t, err)
	defer input.Close()

	send := func(id any) {
		_, err := fmt.Fprintf(input, `{"id": %v, "email": "a@example.com", "coupon": "SPRING", "twice": 0}`+"\n", id)
		fleettest.Must(t, err)
	}
	applyMask := func(field string) {
		node.apply(t, "orders", fmt.Sprintf("file: {path: %q, format: raw}, steps: [{mask: %s}]", input.Name(), field),
			fmt.Sprintf("sqlx: {url: %q, table: orders, columns: auto, key: id}", database))
	}
	awaitWarnings := func(written int64, count int) {
		t.Helper()
		node.awaitRoute(t, "orders", fmt.Sprint("warnings: ", count), func(r api.Route) bool { return r.Written == written && len(r.Warnings()) == count })
	}

	send(1)
	applyMask("emial")
	awaitWarnings(1, 2)

	findings := []string{`has no column: "coupon" \(1 record\)\.`, "Add the column", `mask needs the field "emial"`, `Did you mean "email"`}
	for _, command := range []string{"routes", "doctor"} {
		text, err := node.Ctl(t.Context(), command)
		for _, want := range findings {
			if err != nil || !strings.Contains(string(text), strings.ReplaceAll(want, `\`, "")) {
				t.Errorf("%s lacks %s: %v\n%s", command, want, err, text)
			}
		}
	}

	b := openConsole(t, node.Fleet)
	for name, path := range map[string]string{"fields-overview": "/", "fields-route": "/routes/orders"} {
		b.open(path)
		for _, want := range append(findings, "file → PostgreSQL") {
			b.await("main", want)
		}

		b.await(".corner .state.warning, h1 .state.warning", "Running|Done")
		if warned := b.count("#health .warning"); path != "/" && warned != 3 {
			t.Errorf("%d checks warn, want those of steps, output and guarantee", warned)
		}

		if *screenshots != "" {
			b.inspect(name)
		}
	}

	harness.PostgresExec(t, database, "ALTER TABLE orders ADD coupon text")
	send(2)
	awaitWarnings(2, 1)

	applyMask("email")
	send(3)
	awaitWarnings(3, 0)

	send(`"four"`)
	failure := node.awaitRoute(t, "orders", "it stops", func(r api.Route) bool { return r.Error != "" }).Error
	if t.Log(failure); strings.Contains(failure, "mqb_") || strings.Contains(failure, "sqlx") || !strings.Contains(failure, "column id") {
		t.Error("the error has an internal name, or lacks the column")
	}
}
