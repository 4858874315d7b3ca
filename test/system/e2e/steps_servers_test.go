//go:build servers

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const columnTypes = `SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0`

func TestStepsGiveACreatedTableItsTypes(t *testing.T) {
	t.Parallel()
	dir, db := t.TempDir(), harness.Postgres(t).NewDatabase(t)
	fleettest.Write(t, dir, "in.jsonl", `{"name":"a","day":"3.4.2026","u":{"price":"1.5"},"n":null}`+"\n")
	runShell(t, dir, `mqbctl copy 'in.jsonl|rename?u.price=price|drop?[u,v]|cast?price=decimal(6,2)&n=int&none=int|parse_date?day&format=%d.%m.%Y' '`+db+`?table=t&columns=auto&auto_create_table=true'`)

	if got := harness.PostgresValue[string](t, db, columnTypes); got != "name text, day date, n bigint, price numeric(6,2)" {
		t.Errorf("the table has %s", got)
	}
}

func TestStepsGiveDocumentsTheirTypes(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	dir, db := t.TempDir(), server.NewDatabase(t)
	collection := server.URL("") + "&database=" + db.Name() + "&format=raw&collection="
	fleettest.Write(t, dir, "in.jsonl", `{"at":0,"n":"1","prices":["1.5","2.5"]}`+"\n")
	runShell(t, dir, `mqbctl copy 'in.jsonl|split?prices&index=i|parse_date?at&format=unix|cast?n=int' '`+collection+`a'
		mqbctl copy --drain '`+collection+`a|rename?n=m|cast?prices=decimal' '`+collection+`b'`)

	typed := bson.M{"at": bson.M{"$type": "date"}, "m": bson.M{"$type": "long"}, "prices": bson.M{"$type": "decimal"}}
	if n, err := db.Collection("b").CountDocuments(t.Context(), typed); n != 2 {
		first, _ := db.Collection("b").FindOne(t.Context(), bson.M{}).Raw()
		t.Errorf("%d documents have the types (%v): %s", n, err, first)
	}
}

func TestStepsKeepChangesRightAndHideOldValues(t *testing.T) {
	t.Parallel()
	pg := harness.StartPostgres(t)
	for _, identity := range []string{"default", "full"} {
		dir, from, to := t.TempDir(), pg.NewDatabase(t), pg.NewDatabase(t)
		harness.PostgresExec(t, from, `CREATE TABLE t (mail text, n text, pin text, photo bytea, profile jsonb, big text, PRIMARY KEY (n, mail));
			ALTER TABLE t REPLICA IDENTITY `+identity+`, ALTER big SET STORAGE EXTERNAL;
			INSERT INTO t SELECT 's3cret' || i, i, 's3cret', '\x00ff', '{"ssn": "s3cret", "a": 1}', repeat('s3cret', 1000) FROM generate_series(1, 4) i`)
		fleettest.Write(t, dir, "route.yaml", fmt.Sprintf(`routes:
  r:
    input:
      postgres_cdc: {url: %q, publication: p, create_publication: true, publication_tables: t, slot_name: s_%s, consume: capture_all}
      steps:
        - rename: {mail: id, photo: image}
        - hash: [id, big]
        - cast: {n: int}
        - mask: pin
        - drop: profile.ssn
        - set: {shop: 7}
    output:
      fanout:
        - sqlx: {url: %q, table: t, columns: auto, key: [id, n], auto_create_table: true}
        - file: {path: envelopes.jsonl, format: json}
        - {file: {path: events.jsonl, format: json}, steps: [debezium]}
    exit_on_empty: true
`, from, identity, to))

		for _, changes := range []string{
			`SELECT`,
			`UPDATE t SET mail = 's3cret-new', n = '9' WHERE n = '1'; DELETE FROM t WHERE n = '2';
			 UPDATE t SET pin = 's3cret2', profile = '{"ssn": "s3cret2", "a": 2}' WHERE n = '3'`,
			`TRUNCATE t; INSERT INTO t (mail, n, pin) VALUES ('s3cret', '9007199254740993', '')`,
		} {
			harness.PostgresExec(t, from, changes)
			runShell(t, dir, "mqbctl run --data-dir state route.yaml")

			want := harness.PostgresValue[string](t, from, `SELECT string_agg((encode(sha256(mail::bytea), 'hex'), n, '****', photo, profile - 'ssn',
				encode(sha256(big::bytea), 'hex'), 7)::text, ' ' ORDER BY n) FROM t`)
			if got := harness.PostgresValue[string](t, to, `SELECT string_agg(t::text, ' ' ORDER BY n) FROM t`); got != want {
				t.Errorf("identity %s, after %s:\n got %s\nwant %s", identity, changes, got, want)
			}
		}

		if got := harness.PostgresValue[string](t, to, columnTypes); got != "id text, n bigint, pin text, image bytea, profile jsonb, big text, shop bigint" {
			t.Errorf("the table has %s", got)
		}

		for name, mark := range map[string]string{"envelopes.jsonl": "postgres.old_key", "events.jsonl": `"before":{`} {
			if text := string(readFile(t, filepath.Join(dir, name))); strings.Contains(text, "s3cret") || !strings.Contains(text, mark) {
				t.Errorf("identity %s: %s has a hidden value, or lacks %s:\n%s", identity, name, mark, text)
			}
		}
	}
}
