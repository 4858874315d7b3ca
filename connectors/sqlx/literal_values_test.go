//go:build servers

package sqlx_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// hostile are pieces of text that end a literal if a character is escaped wrongly.
// TestMySQLStoresATextWithNUL and TestBadRowsOfMySQLAndSQLiteSayWhy pin NUL.
var hostile = []string{`'`, `"`, "`", `\`, `\'`, `''`, `\\`, `--`, `#`, `/*`, `*/`, `;`, `$1`, `?`, `${payload:a}`, "\n", "\r", "\t", "\x1a", "%", "_", "ä", "𝄞", "\u00a5", " ", "x", ")", ","}

// A payload must never become SQL.
func TestHostileTextComesBackAsItWas(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var texts []string
	for range 2000 {
		var b strings.Builder
		for range random.IntN(8) {
			b.WriteString(hostile[random.IntN(len(hostile))])
		}

		texts = append(texts, b.String())
	}

	for system, newDatabase := range databases {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			for name, cfg := range map[string]sqlx.Config{
				"columns":      {Table: "t", Columns: "auto"},
				"insert_query": {InsertQuery: "INSERT INTO t (id, a, b, c) VALUES (${payload:id}, ${payload:a}, ${payload:b}, concat(${payload:a}, ''))"},
				"metadata":     {InsertQuery: "INSERT INTO t (id, a, b, c) VALUES (${payload:id}, ${metadata:a}, ${metadata:a}, ${metadata:a})"},
			} {
				db := newDatabase(t)
				db.exec(t, "CREATE TABLE t (id int PRIMARY KEY, a varchar(200), b blob, c text)")
				cfg.URL = db.url
				r := start(t, cfg, 1)
				batch := message.NewBatch()
				for i, text := range texts {
					payload, err := json.Marshal(map[string]any{"id": i, "a": text, "b": text, "c": text})
					if err != nil {
						t.Fatal(err)
					}

					batch.Append(payload, int64(i), int64(i+1))
					batch.AddMeta("a", []byte(text))
				}

				if err := r.commit(t.Context(), batch); err != nil {
					t.Fatalf("%s: %v", name, err)
				}

				for _, column := range []string{"a", "b", "c"} {
					stored := selectRows(t, db.open(t), "SELECT "+column+" FROM t ORDER BY id")
					if len(stored) != len(texts) {
						t.Fatalf("%s: %d of %d rows have arrived", name, len(stored), len(texts))
					}

					for i, got := range stored {
						if string(got) != texts[i] {
							t.Fatalf("%s, column %s: %q, want %q", name, column, got, texts[i])
						}
					}
				}
			}
		})
	}
}

func TestBadRowsOfMySQLAndSQLiteSayWhy(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ system, table, payload, want string }{
		"text in a number":     {"MariaDB", "id int", `{"id":"abc"}`, `"abc", which doesn't fit int`},
		"a fraction":           {"MariaDB", "id int", `{"id":1.5}`, "on_inexact: round"},
		"a number too large":   {"MariaDB", "id int", `{"id":99999999999}`, "99999999999, which doesn't fit int"},
		"text too long":        {"MariaDB", "id varchar(2)", `{"id":"abc"}`, "doesn't fit varchar(2)"},
		"a date":               {"MariaDB", "id datetime", `{"id":"tomorrow"}`, "Incorrect datetime value"},
		"not JSON":             {"MariaDB", "id json", `{"id":"{"}`, "CONSTRAINT"},
		"no value":             {"MariaDB", "id int NOT NULL", `{"id":null}`, "cannot be null"},
		"a trigger":            {"MariaDB", "id int); CREATE TRIGGER x BEFORE INSERT ON t FOR EACH ROW IF NEW.id = 3 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'not three'; END IF; -- (", `{"id":3}`, "not three"},
		"a strict table":       {"SQLite", "id int) STRICT; -- (", `{"id":"abc"}`, "cannot store TEXT value in INT column"},
		"an integer too large": {"SQLite", "id int", `{"id":99999999999999999999}`, "64 bits"},
		"NUL in text":          {"SQLite", "id text", `{"id":"a\u0000b"}`, "contains a NUL character"},
		"no value in SQLite":   {"SQLite", "id int NOT NULL", `{"id":null}`, "NOT NULL constraint failed"},
		"a check":              {"SQLite", "id int CHECK (id < 5)", `{"id":9}`, "CHECK constraint failed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := databases[c.system](t)
			db.exec(t, "CREATE TABLE t ("+c.table+")")
			r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1)
			txn := r.writer.Begin()
			payloads := []string{`{"id":1}`, c.payload, `{"id":2}`}
			if strings.Contains(c.table, "datetime") {
				payloads[0], payloads[2] = `{"id":"2020-01-01"}`, `{"id":"2020-01-01"}`
			}

			err := txn.Add(batchOf(3, func(i int) string { return payloads[i] }), 0, 3)
			if err == nil {
				if err = r.commitTxn(t.Context(), txn); err != nil {
					txn.Drop(1)
				}
			}

			var refused *connectors.RowsError
			if !errors.As(err, &refused) || len(refused.Rows) != 1 || refused.Rows[0].Index != 1 || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("%v, want %q", err, c.want)
			}

			if err := r.commitTxn(t.Context(), txn); err != nil {
				t.Fatal(err)
			}

			db.expect(t, "SELECT count(*) FROM t", "2")
		})
	}
}

// The values have the same types by name and by token, even if all are text, as in CSV.
func TestLiteralsGetTheTypesOfTheirColumns(t *testing.T) {
	t.Parallel()
	const typed = `{"i":-7,"big":9223372036854775807,"f":1.5,"d":1.10,"s":1.10,"yes":true,"no":false,"at":"2020-02-03T04:05:06.5+02:00","o":{"a":[1,"x"]},"b":"\u00e4\\","n":null}`
	const text = `{"i":"-7","big":"9223372036854775807","f":"1.5","d":"1.10","s":"1.10","yes":"true","no":"false","at":"2020-02-03T02:05:06.500Z","o":"{\"a\":[1,\"x\"]}","b":"\u00e4\\","n":null}`
	for system, c := range map[string]struct{ table, query, want string }{
		"MariaDB": {
			"CREATE TABLE t (i int, big bigint, f double, d decimal(9,2), s varchar(9), yes boolean, no boolean, at datetime(3), o json, b blob, n int, later int DEFAULT 5)",
			"SELECT concat_ws('|', i, big, f, d, s, yes, no, at, o, hex(b), coalesce(n, 'NULL'), later) FROM t",
			`-7|9223372036854775807|1.5|1.10|1.10|1|0|2020-02-03 02:05:06.500|{"a":[1,"x"]}|C3A45C|NULL|5`,
		},
		"SQLite": {
			"CREATE TABLE t (i int, big bigint, f real, d text, s varchar(9), yes boolean, no boolean, at text, o json, b blob, n int, later int DEFAULT 5)",
			"SELECT concat_ws('|', i, typeof(big), big, f, d, s, yes, no, length(at) > 20, o, hex(b), coalesce(n, 'NULL'), later) FROM t",
			`-7|integer|9223372036854775807|1.5|1.10|1.10|1|0|1|{"a":[1,"x"]}|C3A45C|NULL|5`,
		},
	} {
		for _, payload := range []string{typed, text} {
			for _, cfg := range []sqlx.Config{
				{Table: "t", Columns: "auto"},
				{InsertQuery: "INSERT INTO t (i, big, f, d, s, yes, no, at, o, b, n) VALUES (${payload:i}, ${payload:big}, ${payload:f}, ${payload:d}, ${payload:s}, ${payload:yes}, ${payload:no}, ${payload:at}, ${payload:o}, ${payload:b}, ${payload:n})"},
			} {
				db := databases[system](t)
				db.exec(t, c.table)
				cfg.URL = db.url
				commitAll(t, start(t, cfg, 1), payload)
				db.expect(t, c.query, c.want)
			}
		}
	}
}

// Bug 25 and 26 of other bridges: more values than a statement has parameters, and casts that are lost when
// rows are joined.
func TestALargeBatchKeepsItsCastsAndFunctions(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range databases {
		cast := map[string]string{"MariaDB": "SIGNED", "SQLite": "INTEGER"}[system]
		db := newDatabase(t)
		db.exec(t, "CREATE TABLE t (a int, b int, c int, d int, e text, f blob, g int)")
		r := start(t, sqlx.Config{URL: db.url, InsertQuery: "INSERT INTO t VALUES (CAST(${payload:n} AS " + cast + "), ${payload:n} + 1, 0-${payload:n}, abs(-${payload:n}), upper(${payload:s}), ${payload:s}, ${payload:none})"}, 1)
		if err := r.commit(t.Context(), batchOf(12_000, func(i int) string { return fmt.Sprintf(`{"n":%d,"s":"s%d"}`, i-6000, i) })); err != nil {
			t.Fatalf("%s: %v", system, err)
		}

		db.expect(t, "SELECT count(*) FROM t WHERE b = a + 1 AND c = -a AND d = abs(a) AND e = concat('S', a + 6000) AND hex(f) = hex(concat('s', a + 6000)) AND g IS NULL", "12000")
	}
}

// Upserts as users of other bridges write them. A key that comes again updates the row in order.
func TestUpsertsOfTheDialect(t *testing.T) {
	t.Parallel()
	const insert = "INSERT INTO orders (id, body) VALUES (${payload:id}, ${payload:body})"
	for query, want := range map[string]string{
		"MariaDB " + insert + " ON DUPLICATE KEY UPDATE body = VALUES(body)":        "last",
		"MariaDB INSERT IGNORE" + strings.TrimPrefix(insert, "INSERT"):              "first",
		"MariaDB REPLACE" + strings.TrimPrefix(insert, "INSERT"):                    "last",
		"SQLite " + insert + " ON CONFLICT (id) DO NOTHING":                         "first",
		"SQLite " + insert + " ON CONFLICT (id) DO UPDATE SET body = EXCLUDED.body": "last",
		"SQLite INSERT OR REPLACE" + strings.TrimPrefix(insert, "INSERT"):           "last",
		"MariaDB": "last",
		"SQLite":  "last",
	} {
		system, query, _ := strings.Cut(query, " ")
		db := databases[system](t)
		db.exec(t, "CREATE TABLE orders (id varchar(9) PRIMARY KEY, body text, made int DEFAULT 7)")
		cfg := sqlx.Config{URL: db.url, Table: "orders", InsertQuery: query}
		if query == "" {
			cfg.Columns, cfg.Key = "auto", []string{"id"}
		}

		r := start(t, cfg, 1)
		commitAll(t, r, `{"id":"1","body":"first"}`, `{"id":"2","body":"x"}`, `{"id":"1","body":"then"}`)
		commitAll(t, r, `{"id":"1","body":"last"}`, `{"id":"3","body":"x"}`)
		db.expect(t, "SELECT body FROM orders WHERE id = '1'", want)
		db.expect(t, "SELECT concat(count(*), ' ', sum(made)) FROM orders", "3 21")
	}
}

// What can't work is refused at the start, with what to do.
func TestTablesThatCannotKeepThePromiseAreRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	const insert = "INSERT INTO t (id) VALUES (${payload:id})"
	for want, c := range map[string]struct {
		system, table string
		cfg           sqlx.Config
	}{
		"ALTER TABLE `t` ENGINE = InnoDB":            {"MariaDB", "id int) ENGINE = MyISAM -- (", sqlx.Config{Table: "t", Columns: "auto"}},
		"ON DUPLICATE KEY would never find a row":    {"MariaDB", "id int, n int AUTO_INCREMENT PRIMARY KEY", sqlx.Config{InsertQuery: insert + " ON DUPLICATE KEY UPDATE id = 1"}},
		"CREATE UNIQUE INDEX `t_key` ON `t` (`id`)":  {"MariaDB", "id int", sqlx.Config{Table: "t", Columns: "auto", Key: []string{"id"}}},
		"Unknown column 'id'":                        {"MariaDB", "a int", sqlx.Config{InsertQuery: insert}},
		"has no column payload (set columns: auto":   {"MariaDB", "a int", sqlx.Config{Table: "t"}},
		`"nowhere": no such table (create the table`: {"SQLite", "a int", sqlx.Config{Table: "nowhere", Columns: "auto"}},
		"create a unique index on exactly":           {"SQLite", "id int", sqlx.Config{InsertQuery: insert + " ON CONFLICT (id) DO NOTHING"}},
		`CREATE UNIQUE INDEX "t_key" ON "t" ("id")`:  {"SQLite", "id int); CREATE UNIQUE INDEX x ON t (id) WHERE id > 5; -- (", sqlx.Config{Table: "t", Columns: "auto", Key: []string{"id"}}},
		"no column named id":                         {"SQLite", "a int", sqlx.Config{InsertQuery: insert}},
	} {
		db := databases[c.system](t)
		db.exec(t, "CREATE TABLE t ("+c.table+")")
		c.cfg.URL = db.url
		sink := newSink(t, c.cfg)
		if err := sink.Check(t.Context()); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: class %s: %v", want, connectors.Classify(err), err)
		}

		_ = sink.Close()
	}
}

// New columns are filled from the next run on, and no record is written without them.
func TestATableOfMySQLOrSQLiteThatIsAlteredWhileTheRouteRuns(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range databases {
		db := newDatabase(t)
		db.exec(t, "CREATE TABLE t (id int)")
		cfg := sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}
		r := start(t, cfg, 1)
		commitAll(t, r, `{"id":1,"new":"lost"}`)
		db.exec(t, "ALTER TABLE t ADD COLUMN new text")
		err := r.commit(t.Context(), batchOf(1, func(int) string { return `{"id":2,"new":"kept"}` }))
		if connectors.Classify(err) != connectors.ClassRetryable || !strings.Contains(err.Error(), "was altered") {
			t.Errorf("%s: class %s: %v", system, connectors.Classify(err), err)
		}

		commitAll(t, start(t, cfg, 2), `{"id":2,"new":"kept"}`)
		db.expect(t, "SELECT concat(count(*), ' ', max(new)) FROM t", "2 kept")
		db.exec(t, "DROP TABLE t")
		if err := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto", AutoCreateTable: true}, 3).commit(t.Context(), batchOf(1, ids(0))); err != nil {
			t.Errorf("%s: create the table again: %v", system, err)
		}
	}
}

func TestARowForANewColumnOfMySQLOrSQLiteIsNoBadRecord(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range databases {
		db := newDatabase(t)
		db.exec(t, "CREATE TABLE t (id int)")
		r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1)
		db.exec(t, "ALTER TABLE t ADD COLUMN new text")
		err := r.commit(t.Context(), batchOf(1, func(int) string { return `{"new":"kept"}` }))
		if connectors.Classify(err) != connectors.ClassRetryable || !strings.Contains(err.Error(), "was altered") {
			t.Errorf("%s: class %s: %v", system, connectors.Classify(err), err)
		}
	}
}

func TestMissingTableOfMySQLOrSQLiteIsMadeFromTheFirstTransaction(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range databases {
		db := newDatabase(t)
		r := start(t, sqlx.Config{URL: db.url, Table: "new", Columns: "auto", Key: []string{"id"}, ExtraColumn: "rest", AutoCreateTable: true}, 1)
		commitAll(t, r, `{"id":"a","I":1,"i":2,"f":1.5,"b":true,"o":{"x":1},"big":99999999999999999999}`, `{"id":"A","f":2}`)
		commitAll(t, r, `{"id":"a","f":3,"late":5}`)
		db.expect(t, "SELECT concat(count(*), ' ', sum(f)) FROM new", map[string]string{"MariaDB": "2 5", "SQLite": "2 5.0"}[system])
		db.expect(t, "SELECT rest FROM new WHERE id = 'a'", `{"late":5}`)
	}
}

// Letters and rows are one transaction if they are in the same database.
func TestDeadLettersOfMySQLAndSQLite(t *testing.T) {
	t.Parallel()
	for system, newDatabase := range databases {
		db := newDatabase(t)
		db.exec(t, "CREATE TABLE t (id int)")
		cfg := &sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}
		dead := &sqlx.Config{URL: db.url, Table: "dead"}
		route.SetDefaults(cfg)
		route.SetDefaults(dead)
		sink, err := sqlx.Type().NewSink(cfg, siteOf(specWithDLQ(dead)))
		if err != nil {
			t.Fatal(err)
		}
		defer sink.Close()

		err = sink.Check(t.Context())
		_, create, ok := strings.Cut(fmt.Sprint(err), "create a table for dead letters: ")
		if !ok {
			t.Fatalf("%s: %v", system, err)
		}

		db.exec(t, strings.TrimSuffix(create, ")"))
		r, err := openRun(t.Context(), sink, 1)
		if err != nil {
			t.Fatalf("%s: %v", system, err)
		}
		defer r.writer.Close()

		txn := r.writer.Begin().(connectors.DeadLetterTxn)
		letters := batchOf(2, func(i int) string { return "\xff'" })
		letters.PutMeta(0, route.IDKey, []byte("one"))
		letters.PutMeta(1, route.IDKey, []byte("one"))
		letters.PutMeta(0, "mqb.dlq.ordinal", []byte("7"))
		if !txn.AcceptsDeadLetters() {
			t.Fatalf("%s: letters are not in the transaction", system)
		}

		if err := errors.Join(txn.Add(batchOf(3, ids(0)), 0, 3), txn.AddDeadLetters(letters, 0, 2), r.commitTxn(t.Context(), txn)); err != nil {
			t.Fatalf("%s: %v", system, err)
		}

		db.expect(t, "SELECT concat(id, ordinal, hex(payload)) FROM dead", "one7FF27")
		db.expect(t, "SELECT count(*) FROM t", "3")
	}
}

// The server closes the connection at a statement that is too large. Without a check, the route would repeat
// it forever.
func TestARowLargerThanTheServerTakesIsRefused(t *testing.T) {
	t.Parallel()
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (payload longtext)")
	size := harness.MariaDBValue[int](t, db.open(t), "SELECT @@max_allowed_packet")
	r := start(t, sqlx.Config{URL: db.url, Table: "t"}, 1)
	if rows := refusedRows(t, r, `1`, strings.Repeat("x", size), `3`); len(rows) != 1 || rows[0] != 1 {
		t.Errorf("refused %v, want row 1", rows)
	}

	db.expect(t, "SELECT count(*) FROM t", "2")
}

// Other bridges stored NULL.
func TestMySQLStoresATextWithNUL(t *testing.T) {
	t.Parallel()
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (s text)")
	commitAll(t, start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1), `{"s":"a\u0000b"}`)
	db.expect(t, "SELECT hex(s) FROM t", "610062")
}
