//go:build servers

package main

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

// What mqbctl says about a loop.
const (
	loopRefused   = "would loop forever"
	loopWarned    = "may loop forever"
	loopUnchecked = "could not check whether the input captures"
	loopAbsent    = ""
)

func loopRoute(input, output string) string {
	return "routes: {r: {exit_on_empty: true, input: {" + input + "}, output: {" + output + "}}}"
}

func wantLoopVerdict(t *testing.T, want, stdin string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // ends a loop
	defer cancel()

	var out, errOut bytes.Buffer
	code := execute(ctx, args, strings.NewReader(stdin), &out, &errOut)
	for _, verdict := range []string{loopRefused, loopWarned, loopUnchecked} {
		if text := out.String() + errOut.String(); strings.Contains(text, verdict) != (verdict == want) || (code != 0) != (want == loopRefused) {
			t.Errorf("%s %s: want %q, got exit code %d and\n%s", args, stdin, want, code, text)
			return
		}
	}
}

func validateLoop(t *testing.T, want, input, output string) {
	t.Helper()
	wantLoopVerdict(t, want, loopRoute(input, output), "validate", "-", "--connect")
}

func runLoop(t *testing.T, want, input, output string) {
	t.Helper()
	wantLoopVerdict(t, want, loopRoute(input, output), "run", "-", "--data-dir", t.TempDir(), "--log-level", "warn")
}

func respellHost(url string) string { return strings.Replace(url, "127.0.0.1", "localhost", 1) }

func tableOutput(url, keys string) string {
	return fmt.Sprintf("sqlx: {url: %q, columns: auto, table: %s}", respellHost(url), keys)
}

func TestPostgresRoutesDoNotCaptureTheirOwnWrites(t *testing.T) {
	t.Parallel()
	admin, other := harness.Postgres(t).NewDatabase(t), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, other, "CREATE TABLE t (id int PRIMARY KEY)")
	reader, writer := harness.PostgresRole(t, admin, harness.PostgresChangeReader), harness.PostgresRole(t, admin, harness.PostgresWriter)
	harness.PostgresExec(t, admin, `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE SCHEMA s; CREATE TABLE s.t (id int PRIMARY KEY);
		CREATE TABLE "Root" (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE leaf PARTITION OF "Root" DEFAULT;
		CREATE PUBLICATION p FOR TABLE t, "Root"; CREATE PUBLICATION of_leaf FOR TABLE leaf; CREATE PUBLICATION of_all FOR ALL TABLES;
		CREATE PUBLICATION of_schema FOR TABLES IN SCHEMA s; CREATE PUBLICATION filtered FOR TABLE t WHERE (id < 5);
		CREATE PUBLICATION inserts FOR TABLE t WITH (publish = 'insert')`)
	inputAs := func(url, keys string) string {
		return fmt.Sprintf("postgres_cdc: {url: %q, slot_name: own_writes, publication: %s}", url, keys)
	}
	input, same := inputAs(reader, "p"), tableOutput(writer, "t, key: id")

	for _, test := range [][3]string{
		{loopRefused, input, same},
		{loopRefused, input, same + ", steps: [{retry: {}}]"},
		{loopRefused, input, tableOutput(harness.PgBouncer(t, admin), "public.t")},
		{loopRefused, input, tableOutput(writer, "leaf")},
		{loopRefused, input, "fanout: [{" + tableOutput(other, "t") + "}, {" + same + "}]"},
		{loopRefused, "sequence: {endpoints: [{" + input + "}]}", same},
		{loopRefused, inputAs(reader, "of_leaf"), tableOutput(writer, "Root")},
		{loopRefused, inputAs(reader, "of_all"), tableOutput(writer, "missing, auto_create_table: true")},
		{loopRefused, inputAs(reader, "of_schema"), tableOutput(writer+"?search_path=s", "t")},
		{loopRefused, inputAs(admin, "new, create_publication: true"), same},
		{loopRefused, inputAs(admin, "new, create_publication: true, publication_tables: t"), same},
		{loopWarned, input + ", steps: [{filter: 'id > 1'}]", same},
		{loopWarned, input, "switch: {metadata_key: postgres.operation, cases: {insert: {" + same + "}}}"},
		{loopWarned, inputAs(reader, "filtered"), same},
		{loopWarned, inputAs(reader, "inserts"), same},
		{loopAbsent, input, tableOutput(writer, "s.t")},
		{loopAbsent, input, tableOutput(other, "t")},
		{loopAbsent, inputAs(admin, "new, create_publication: true, publication_tables: s.t"), same},
		{loopAbsent, inputAs(reader, "p, consume: snapshot"), same},
	} {
		validateLoop(t, test[0], test[1], test[2])
	}

	const traces = "SELECT xmin || ' ' || (SELECT count(*) FROM pg_replication_slots WHERE database = current_database()) FROM t"
	before := harness.PostgresValue[string](t, admin, traces)
	runLoop(t, loopRefused, inputAs(reader, "p, consume: capture_all"), same)
	wantLoopVerdict(t, loopRefused, "", "copy", strings.Replace(reader, "postgres:", "pgcdc:", 1)+"?publication=p&slot_name=own_writes&consume=capture_all", writer+"?table=t&columns=auto&key=id")
	if after := harness.PostgresValue[string](t, admin, traces); after != before {
		t.Fatalf("the row's version and the number of slots were %s, and are %s", before, after)
	}

	runLoop(t, loopWarned, input, fmt.Sprintf("sqlx: {url: %q, insert_query: 'INSERT INTO T VALUES (${payload:id}) ON CONFLICT DO NOTHING'}", writer))
	harness.PostgresExec(t, admin, "CREATE TABLE unpublished (id int); GRANT INSERT ON unpublished TO PUBLIC")
	validateLoop(t, loopWarned, input, fmt.Sprintf("sqlx: {url: %q, insert_query: ['INSERT INTO unpublished VALUES (${payload:id})', 'INSERT INTO t VALUES (${payload:id})']}", writer))
	harness.PostgresExec(t, admin, "REVOKE EXECUTE ON FUNCTION pg_postmaster_start_time FROM PUBLIC")
	validateLoop(t, loopUnchecked, input, same)
}

//tier:soak
func TestAPromotedCloneDoesNotGetItsOwnWrites(t *testing.T) {
	t.Parallel()
	primary := harness.StartPostgres(t)
	harness.PostgresExec(t, primary.URL("postgres"), "CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
	clone := primary.StartStandby(t).URL("postgres")
	harness.PostgresExec(t, clone, "SELECT pg_promote()")
	runLoop(t, loopAbsent, fmt.Sprintf("postgres_cdc: {url: %q, publication: p}", clone), tableOutput(primary.URL("postgres"), "t"))
}

//tier:soak mysql
func TestMySQLRoutesDoNotCaptureTheirOwnWrites(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, server *harness.MySQLAccess) {
		database := server.NewDatabase(t)
		harness.MariaDBExec(t, server.Connect(t, database), "CREATE TABLE t (id int PRIMARY KEY)")
		reader, writer := server.UserURL(t, database, harness.MySQLChangeReader), server.UserURL(t, database, harness.MySQLWriter)
		input := func(keys string) string { return fmt.Sprintf("mysql_cdc: {url: %q%s}", reader, keys) }
		const created = ", auto_create_table: true"

		runLoop(t, loopRefused, input(""), tableOutput(writer, "t, key: id"))
		validateLoop(t, loopRefused, input(", tables: t"), tableOutput(writer, database+".t, key: id"))
		validateLoop(t, loopRefused, input(""), tableOutput(writer, "history"+created))
		validateLoop(t, loopWarned, input(""), tableOutput(writer, "copies, key: id"+created))
		validateLoop(t, loopWarned, input(""), fmt.Sprintf("sqlx: {url: %q, insert_query: 'INSERT IGNORE INTO `t` (id) VALUES (${payload:id})'}", writer))
		validateLoop(t, loopAbsent, input(", tables: t"), tableOutput(writer, "history"+created))
		validateLoop(t, loopAbsent, input(""), tableOutput(server.URL(server.NewDatabase(t)), "t"+created))
		validateLoop(t, loopAbsent, input(", consume: snapshot"), tableOutput(writer, "t, key: id"))
	}

	t.Run("mariadb", func(t *testing.T) { check(t, &harness.MariaDB(t).MySQLAccess) })
	t.Run("mysql", func(t *testing.T) { check(t, &harness.MySQL(t).MySQLAccess) })
}

//tier:soak
func TestMongoRoutesDoNotCaptureTheirOwnWrites(t *testing.T) {
	t.Parallel()
	server := harness.SecuredMongo(t)
	database := server.NewDatabase(t)
	if err := database.CreateCollection(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}

	reader, writer := server.InputURL(t, database, "c"), respellHost(server.OutputURL(t, database, "c"))
	endpoint := func(url, keys string) string {
		return fmt.Sprintf("mongodb: {url: %q, database: %s, collection: %s}", url, database.Name(), keys)
	}

	runLoop(t, loopRefused, endpoint(reader, "c"), endpoint(writer, "c"))
	validateLoop(t, loopWarned, endpoint(reader, "c")+", steps: [{filter: 'n > 1'}]", endpoint(writer, "c"))
	validateLoop(t, loopAbsent, endpoint(reader, "c"), endpoint(writer, "other"))
	validateLoop(t, loopAbsent, endpoint(reader, "c"), endpoint(harness.Mongo(t).URL(""), "c"))
	validateLoop(t, loopAbsent, endpoint(reader, "c, consume: snapshot"), endpoint(writer, "c"))
}
