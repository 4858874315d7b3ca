//go:build servers

package monitoring

import (
	"fmt"
	"regexp"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The routes are paused, and each input gets a record. Its lag in seconds must grow from zero, and return to zero
// when the route has caught up.
func TestTablesAndChangeStreamsHaveALagInSeconds(t *testing.T) {
	t.Parallel()
	pg := harness.StartPostgres(t) // the slots would stay on a shared server
	maria, mongo := harness.MariaDB(t), harness.Mongo(t)
	db, synced, mariaName, documents := pg.NewDatabase(t), pg.NewDatabase(t), maria.NewDatabase(t), mongo.NewDatabase(t)
	mariaConn := maria.Connect(t, mariaName)
	harness.PostgresExec(t, db, `CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE outbox (id int PRIMARY KEY);
		CREATE TABLE jobs (id int PRIMARY KEY, payload text, locked_until timestamptz); CREATE PUBLICATION orders FOR TABLE orders`)
	harness.PostgresExec(t, synced, `CREATE TABLE orders (id int PRIMARY KEY)`)
	harness.MariaDBExec(t, mariaConn, `SET GLOBAL binlog_row_metadata = 'FULL'; CREATE TABLE orders (id int PRIMARY KEY)`)
	insert := func(id int) {
		harness.PostgresExec(t, db, fmt.Sprintf(`INSERT INTO orders VALUES (%d); INSERT INTO outbox VALUES (%[1]d); INSERT INTO jobs VALUES (%[1]d, 'x')`, id))
		harness.PostgresExec(t, synced, fmt.Sprintf(`INSERT INTO orders VALUES (%d)`, id))
		harness.MariaDBExec(t, mariaConn, `INSERT INTO orders VALUES (?)`, id)
		for _, name := range []string{"orders", "jobs"} {
			_, err := documents.Collection(name).InsertOne(t.Context(), bson.M{"_id": id})
			fleettest.Must(t, err)
		}
	}
	insert(1)

	collection := fmt.Sprintf("url: %q, database: %s, collection", mongo.URL(""), documents.Name())
	inputs := map[string]string{
		"table":         fmt.Sprintf(`sqlx: {url: %q, table: orders, cursor_column: id}`, db),
		"outbox":        fmt.Sprintf(`sqlx: {url: %q, table: outbox, order_column: id, delete_after_read: true}`, db),
		"queue":         fmt.Sprintf(`sqlx: {url: %q, table: jobs}`, db),
		"mysql_table":   fmt.Sprintf(`sqlx: {url: %q, table: orders, cursor_column: id}`, maria.URL(mariaName)),
		"postgres_cdc":  fmt.Sprintf(`postgres_cdc: {url: %q, publication: orders, consume: capture_all, status_interval_ms: 200}`, db),
		"mysql_cdc":     fmt.Sprintf(`mysql_cdc: {url: %q, tables: orders, consume: capture_all, status_interval_ms: 200}`, maria.URL(mariaName)),
		"mongodb":       fmt.Sprintf(`mongodb: {%s: orders, consume: capture_all}`, collection),
		"mongodb_queue": fmt.Sprintf(`mongodb: {%s: jobs, consume: consumer}`, collection),
		"postgres_sync": fmt.Sprintf(`sync: {url: %q}`, synced),
		"mysql_sync":    fmt.Sprintf(`sync: {url: %q}`, maria.URL(mariaName)),
		"mongodb_sync":  fmt.Sprintf(`sync: {url: %q, tables: [orders]}`, mongo.URL(documents.Name())),
	}
	routes := "routes:\n"
	for name, input := range inputs {
		output := `"null": {}`
		switch name {
		case "postgres_sync", "mysql_sync":
			output = fmt.Sprintf("sync: {url: %q}", "sqlite://"+t.TempDir()+"/target.db")
		case "mongodb_sync":
			output = fmt.Sprintf("sync: {url: %q}", mongo.URL(mongo.NewDatabase(t).Name()))
		}

		routes += fmt.Sprintf("  %s:\n    input: {%s}\n    output: {%s}\n", name, input, output)
	}

	f := startNode(t, "")
	fleettest.Apply(t, f, routes)
	awaitAll := func(of func(route string) want, more ...want) {
		t.Helper()
		for name := range inputs {
			more = append(more, of(ofRoute(name)))
		}

		awaitScrape(t, f, more...)
	}
	caughtUp := func(route string) want {
		if route == ofRoute("mongodb_sync") { // its own commits keep the log of the server growing
			return want{"mqb_lag_seconds", []string{route}, 0, 2}
		}

		return exactly(0, "mqb_lag_seconds", route)
	}
	awaitAll(func(route string) want { return atLeast(1, "mqb_records_total", route, `"written"`) })
	awaitAll(caughtUp)

	for name := range inputs {
		mqbctl(t, f, "pause", name)
	}

	awaitAll(func(route string) want { return exactly(1, "mqb_partition_state", route, `"paused"`) })
	insert(2)
	awaitAll(func(route string) want { return want{"mqb_lag_seconds", []string{route}, 3, 2 * patience.Seconds()} },
		atLeast(1, "mqb_retained_log_bytes", ofRoute("postgres_cdc")), atLeast(1, "mqb_retained_log_bytes", ofRoute("postgres_sync")))
	harness.Eventually(t, patience, func() error {
		if out := printed(t, f, "routes"); !regexp.MustCompile(`(?m)^table .* [1-9][0-9m]*s `).MatchString(out) {
			return fmt.Errorf("the column BEHIND of the table is empty:\n%s", out)
		}

		return nil
	})

	for name := range inputs {
		mqbctl(t, f, "resume", name)
	}

	awaitAll(caughtUp)
}
