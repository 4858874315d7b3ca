//go:build servers

package main

import (
	"bytes"
	"fmt"
	"path"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/harness"
)

// capturedTable is the table t of a new database, with the publication p.
type capturedTable struct {
	t        *testing.T
	url, dir string
}

func newCapturedTable(t *testing.T, columns, more string) capturedTable {
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int PRIMARY KEY, "+columns+"); CREATE PUBLICATION p FOR TABLE t; "+more)

	return capturedTable{t, url, t.TempDir()}
}

func (c capturedTable) input(slot, keys string) string {
	return fmt.Sprintf("postgres_cdc: {url: %q, publication: p, slot_name: %s_%s, consume: capture_all%s}", c.url, slot, path.Base(c.url), keys)
}

// run runs routes to the end of their input, and wants them to say something.
func (c capturedTable) run(routes string, wantCode int, said ...string) string {
	c.t.Helper()
	var out, errOut bytes.Buffer
	code := execute(c.t.Context(), []string{"run", "-", "--data-dir", c.dir}, strings.NewReader("routes: {"+routes+"}"), &out, &errOut)

	for _, text := range append(said, "") {
		if code != wantCode || !strings.Contains(out.String()+errOut.String(), text) {
			c.t.Fatalf("%s: want %q, got exit code %d and\n%s%s", routes, text, code, &out, &errOut)
		}
	}

	return out.String() + errOut.String()
}

func (c capturedTable) wantRows(table, want string) {
	c.t.Helper()
	if got := harness.PostgresValue[string](c.t, c.url, "SELECT coalesce(string_agg(r::text, '' ORDER BY r), '') FROM "+table+" r"); got != want {
		c.t.Errorf("%s has %s, want %s", table, got, want)
	}
}

const slugSteps = "steps: [{filter: slug == null}, {set: {slug: {expression: lower(title)}}}]"

func TestWriteBackDeletesNoRowOfItsSource(t *testing.T) {
	t.Parallel()
	for name, form := range map[string]string{
		"plain":    "output: {sqlx: {url: %q, columns: auto, table: t, key: id}}",
		"select":   "output: {sqlx: {url: %q, columns: auto, table: t, key: id}}, filter_mode: select",
		"cast":     "output: {sqlx: {url: %q, columns: auto, table: t, key: id}, steps: [{cast: {id: string}}]}, filter_mode: select",
		"template": "output: {sqlx: {url: %q, columns: auto, table: '${metadata:postgres.table}', key: auto}}",
		"fanout":   "output: {fanout: [{sqlx: {url: %q, columns: auto, table: t, key: id}}, {sqlx: {url: %[1]q, columns: auto, table: other, key: id}}]}",
	} {
		t.Run(name, func(t *testing.T) {
			c := newCapturedTable(t, "title text, slug text", "CREATE TABLE other (LIKE t INCLUDING ALL); INSERT INTO t VALUES (9, 'Old')")
			routes := fmt.Sprintf("r: {input: {%s, %s}, %s}", c.input("back", ""), slugSteps, fmt.Sprintf(form, respellHost(c.url)))
			c.run(routes, 0)

			harness.PostgresExec(t, c.url, `TRUNCATE t; INSERT INTO t VALUES (1, 'a', 'one'), (2, 'B', NULL), (3, 'C', NULL), (4, 'D', 'd');
				UPDATE t SET title = 'A' WHERE id = 1; DELETE FROM t WHERE id > 2; INSERT INTO t VALUES (4, 'E', 'four')`)
			c.run(routes, 0)
			c.run(routes, 0)
			if name == "cast" { // it can't tell that row 3 is written to itself
				harness.PostgresExec(t, c.url, "DELETE FROM t WHERE id = 3")
			}

			c.wantRows("t", "(1,A,one)(2,B,b)(4,E,four)")
		})
	}
}

//tier:soak
func TestWriteBackIntoMongoDBKeepsItsDocuments(t *testing.T) {
	t.Parallel()
	server := harness.SecuredMongo(t)
	posts, c := server.NewDatabase(t).Collection("posts"), capturedTable{t: t, dir: t.TempDir()}
	check := func(_ any, err error) {
		if err != nil {
			t.Fatal(err)
		}
	}

	endpoint := fmt.Sprintf("mongodb: {url: %q, database: %s, collection: posts", server.URL(""), posts.Database().Name())
	routes := fmt.Sprintf("r: {input: {%s}, %s}, output: {%s, format: raw}}}", endpoint, slugSteps, respellHost(endpoint))
	check(posts.InsertOne(t.Context(), bson.M{"_id": 1, "title": "A"}))
	c.run(routes, 0)

	check(posts.InsertMany(t.Context(), []bson.M{{"_id": 2, "title": "B"}, {"_id": 3, "title": "C"}}))
	check(posts.DeleteOne(t.Context(), bson.M{"_id": 3}))
	check(posts.DeleteOne(t.Context(), bson.M{"_id": 1}))
	check(posts.InsertOne(t.Context(), bson.M{"_id": 1, "slug": "again"}))
	c.run(routes, 0)
	c.run(routes, 0)

	var slugs []string
	if err := posts.Distinct(t.Context(), "slug", bson.M{}).Decode(&slugs); err != nil || fmt.Sprint(slugs) != "[again b]" {
		t.Errorf("slugs %q, %v", slugs, err)
	}
}

func TestFilterDeletesNothingUntilItsOutputIsChecked(t *testing.T) {
	t.Parallel()
	c := newCapturedTable(t, "title text, slug text", "")
	writer := harness.PostgresRole(t, c.url, harness.PostgresWriter)
	harness.PostgresExec(t, c.url, "GRANT ALL ON t TO PUBLIC; INSERT INTO t VALUES (1, 'A'); REVOKE EXECUTE ON FUNCTION pg_postmaster_start_time FROM PUBLIC")

	body := fmt.Sprintf("input: {%s, %s}, output: {%s}", c.input("unchecked", ""), slugSteps, tableOutput(writer, "t, key: id"))
	c.run("r: {"+body+"}", 1, loopUnchecked)
	c.wantRows("t", "(1,A,)")

	harness.PostgresExec(t, c.url, "GRANT EXECUTE ON FUNCTION pg_postmaster_start_time TO PUBLIC")
	c.run("r: {filter_mode: mirror, "+body+"}", 1, "would delete rows in public.t")
	c.run("r: {"+body+"}", 0, "may stay there")
	c.wantRows("t", "(1,A,a)")
}

//tier:soak
func TestMirrorsOfOneClusterShareATable(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ mode, columns, want, said string }{
		{"filter_mode: mirror", "region char(2), n int", "(1,us,1)(2,eu,1)(5,eu,1)", "did not match a condition: 7 changes"},
		{"", "region char(2), n int", "(1,us,1)(2,eu,1)(3,eu,0)(4,us,0)(5,eu,1)", "or set filter_mode: mirror"},
		{"filter_mode: mirror", "n int", "(1,1)(2,1)(3,0)(4,0)(5,1)", "can't compare region"},
	} {
		c := newCapturedTable(t, "region char(2), n int DEFAULT 0",
			"CREATE TABLE shared (id int PRIMARY KEY, "+test.columns+"); INSERT INTO t VALUES (1, 'eu'), (2, 'us'), (3, 'eu'), (4, 'us'), (5, 'eu')")

		routes := ""
		for _, region := range []string{"eu", "us"} {
			routes += fmt.Sprintf("%s: {input: {%s, steps: [{filter: region == %[1]q}]}, output: {%[3]s}, %s},", region, c.input(region, ""), tableOutput(c.url, "shared, key: id"), test.mode)
		}

		c.run(routes, 0)
		harness.PostgresExec(t, c.url, "DELETE FROM t WHERE id = 4; UPDATE t SET n = 1, region = ('{us,eu,cn,-,eu}'::text[])[id]")
		c.run(routes, 0, test.said)
		c.wantRows("shared", test.want)
	}
}

//tier:soak
func TestChangedKeysPassATopicWithPartitions(t *testing.T) {
	t.Parallel()
	broker := harness.Kafka(t)
	for _, splits := range []bool{true, false} {
		sender := newCapturedTable(t, "n int", "CREATE TABLE copied (LIKE t INCLUDING ALL, note text); INSERT INTO t SELECT n, n FROM generate_series(1, 40) n")
		taker, topic := capturedTable{t, sender.url, t.TempDir()}, fmt.Sprintf("kafka: {url: %q, topic: %s", broker.Addr, broker.Topic(t, 4))
		send := fmt.Sprintf("send: {input: {%s}, output: {%s}}, batch_size: 7}", sender.input("send", fmt.Sprint(", split_key_change: ", splits)), topic)
		sender.run(send, 0)

		harness.PostgresExec(t, sender.url, "UPDATE t SET id = id + 100; INSERT INTO t SELECT generate_series(1, 20), 0")
		said := sender.run(send, 0) + taker.run(fmt.Sprintf("take: {input: {%s, group_id: take}}, output: {%s}, on_error: drop}", topic, tableOutput(sender.url, "copied, key: id, operation: postgres.operation")), 0)
		if warnings := strings.Count(said, "set split_key_change: true"); splits && warnings > 0 || !splits && warnings < 2 {
			t.Errorf("split_key_change %t:\n%s", splits, said)
		}

		if splits {
			sender.wantRows("(SELECT id, n FROM copied FULL JOIN t USING (id, n) WHERE t.id IS NULL OR copied.id IS NULL)", "")
		}
	}
}

func TestLateMirrorLosesNoRowIfItsColumnIsInTheKey(t *testing.T) {
	t.Parallel()
	c := newCapturedTable(t, "region text, n int", "ALTER TABLE t REPLICA IDENTITY FULL; CREATE TABLE shared (LIKE t, PRIMARY KEY (id, region)); INSERT INTO t VALUES (1, 'eu', 0)")
	dirs := map[string]string{"us": t.TempDir(), "eu": t.TempDir()}

	for _, statements := range []string{"TABLE t", "UPDATE t SET n = 1; UPDATE t SET region = 'us'"} {
		harness.PostgresExec(t, c.url, statements)
		for _, region := range []string{"us", "eu"} {
			c.dir = dirs[region]
			c.run(fmt.Sprintf("%s: {input: {%s, steps: [{filter: region == %[1]q}]}, output: {%[3]s}}", region, c.input(region, ""), tableOutput(c.url, "shared, key: [id, region]")), 0, "this route deletes")
		}
	}

	c.wantRows("shared", "(1,us,1)")
}
