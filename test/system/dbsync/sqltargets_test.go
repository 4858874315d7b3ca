//go:build servers

package dbsync

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/test/harness"
)

// sqlTargetPair is a sync from PostgreSQL into MySQL, MariaDB or SQLite.
type sqlTargetPair struct {
	*pair
	isSQLite bool
	// owner is a connection to the target with all rights. The sync has only those that the docs name.
	owner *sql.Conn
}

var (
	allSQLTargets = []string{"MariaDB", "MySQL", "SQLite"}
	// quickSQLTargets are for tests in which the two servers run the same statements.
	quickSQLTargets = []string{"MariaDB", "SQLite"}
)

func intoSQLTargets(t *testing.T, systems []string, test func(t *testing.T, p *sqlTargetPair)) {
	t.Parallel()
	for _, system := range systems {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			p := &sqlTargetPair{isSQLite: system == "SQLite"}

			var url string
			switch system {
			case "MariaDB":
				url, p.owner = newMySQLTargetDatabase(t, &harness.MariaDB(t).MySQLAccess)
			case "MySQL":
				url, p.owner = newMySQLTargetDatabase(t, &harness.MySQL(t).MySQLAccess)
			default:
				url, p.owner = newSQLiteTargetFile(t)
			}

			p.pair = newPair(t, harness.Postgres(t).NewDatabase(t), url)
			test(t, p)
		})
	}
}

func newMySQLTargetDatabase(t *testing.T, server *harness.MySQLAccess) (url string, owner *sql.Conn) {
	database := server.NewDatabase(t)
	rights := harness.MySQLRights{Database: "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, ALTER, CREATE TEMPORARY TABLES"}
	return server.UserURL(t, database, rights), server.Connect(t, database)
}

func newSQLiteTargetFile(t *testing.T) (url string, owner *sql.Conn) {
	path := filepath.Join(t.TempDir(), "target.db")
	pool, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = pool.Close() })
	if owner, err = pool.Conn(t.Context()); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = owner.Close() })
	return "sqlite://" + path, owner
}

// change runs each string as a transaction of the source, and lets the target catch up.
func (p *sqlTargetPair) change(transactions ...string) {
	p.t.Helper()
	for _, transaction := range transactions {
		harness.PostgresExec(p.t, p.SourceURL, transaction)
	}

	p.drain()
}

func (p *sqlTargetPair) targetLines(query string) (lines []string, err error) {
	var line sql.NullString
	err = sqlrows.Query(p.t.Context(), p.owner, query).Each([]any{&line}, func() { lines = append(lines, line.String) })
	slices.Sort(lines)
	return lines, err
}

// wantLines checks the results of a query with one column, in any order.
func (p *sqlTargetPair) wantLines(query string, want ...string) {
	p.t.Helper()
	slices.Sort(want)
	if got, err := p.targetLines(query); err != nil || !slices.Equal(got, want) {
		p.t.Errorf("%s gives %.200q in the target (error: %v), want %.200q", query, got, err, want)
	}
}

// wantEqual compares some columns of a table on both sides.
func (p *sqlTargetPair) wantEqual(table string, columns ...string) {
	p.t.Helper()
	query := "SELECT concat_ws('|', " + strings.Join(columns, ", ") + ") AS line FROM " + table
	p.wantLines(query, harness.PostgresValue[[]string](p.t, p.SourceURL, "SELECT coalesce(array_agg(line), '{}') FROM ("+query+") lines")...)
}

//tier:soak
func TestSQLTargetsGetTheValuesOfEachType(t *testing.T) {
	columns := []struct{ typ, value, inMySQL, inSQLite string }{
		{typ: "boolean", value: "true", inMySQL: "1", inSQLite: "1"},
		{typ: "smallint", value: "-32768"},
		{typ: "bigint", value: "9223372036854775807"},
		{typ: "numeric(12,2)", value: "-1234567890.10"},
		{typ: "numeric", value: "123456789012345678901234567890123456789012345678901234567890123456789.000000001"},
		{typ: "numeric", value: "NaN"},
		{typ: "real", value: "0.1"},
		{typ: "double precision", value: "1.25e-07"},
		{typ: "text", value: "O'Brien \\N \\ \"🙂\"\t\r\n; -- ? "},
		{typ: "text", value: "null"},
		{typ: "varchar(5)", value: "007  "},
		{typ: "char(4)", value: "ab", inMySQL: "ab  ", inSQLite: "ab  "},
		{typ: "bytea", value: `\x00ff275c`, inMySQL: "\x00\xff'\\", inSQLite: "\x00\xff'\\"},
		{typ: "date", value: "0001-01-01"},
		{typ: "time", value: "24:00:00", inMySQL: "24:00:00.000000"},
		{typ: "timetz", value: "12:00:00+05:30"},
		{typ: "timestamp", value: "9999-12-31 23:59:59.999999"},
		{typ: "timestamptz(3)", value: "2040-10-28 02:30:00.123+02", inMySQL: "2040-10-28 00:30:00.123", inSQLite: "2040-10-28 00:30:00.123+00"},
		{typ: "interval", value: "1 year 2 mons -3 days +04:05:06.5"},
		{typ: "uuid", value: "0b5e2a1c-0000-4000-8000-00000000000f"},
		{typ: "jsonb", value: `{"a": [1, "it's \"\\", null]}`},
		{typ: "jsonb", value: "null"},
		{typ: "json", value: `"123"`},
		{typ: "int[]", value: "{1}", inMySQL: "[1]", inSQLite: "[1]"},
		{typ: "text[]", value: `{"a,\"b"}`, inMySQL: `["a,\"b"]`, inSQLite: `["a,\"b"]`},
		{typ: "mood", value: "so so"},
		{typ: "inet", value: "2001:db8::1/64"},
		{typ: "bit(8)", value: "01000001", inMySQL: "A"},
		{typ: "varbit", value: "0010"},
		{typ: "int4range", value: "[1,5)"},
		{typ: "point", value: "(1.5,2)"},
		{typ: "xml", value: "<a>b</a>"},
	}

	var definitions, values string
	for i, column := range columns {
		definitions += fmt.Sprintf(", c%d %s", i, column.typ)
		values += ", $$" + column.value + "$$"
	}

	intoSQLTargets(t, allSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		insert := func(id int) string {
			return fmt.Sprintf("INSERT INTO typed VALUES (%d%s); INSERT INTO typed VALUES (-%[1]d); INSERT INTO keyless SELECT * FROM typed WHERE abs(id) = %[1]d;", id, values)
		}

		p.change("CREATE TYPE mood AS ENUM ('so so'); CREATE TABLE typed (id int PRIMARY KEY" + definitions + ");" +
			"CREATE TABLE keyless (LIKE typed); ALTER TABLE keyless REPLICA IDENTITY FULL;" + insert(1))
		p.change(insert(2))
		for i, column := range columns {
			want := column.inMySQL
			if p.isSQLite {
				want = column.inSQLite
			}

			want = cmp.Or(want, column.value)
			p.wantLines(fmt.Sprintf("SELECT c%d FROM typed WHERE c%[1]d IS NOT NULL", i), want, want)
		}

		// PostgreSQL can't compare some of these types, but the target has to find the rows.
		p.change("DELETE FROM keyless WHERE id IN (1, -2)", "UPDATE keyless SET id = 3 WHERE id = 2")
		p.wantEqual("keyless", "id")
	})
}

//tier:soak MariaDB
func TestSQLTargetsStopAtAValueThatTheyCannotHold(t *testing.T) {
	intoSQLTargets(t, quickSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		p.change("CREATE TABLE readings (id int PRIMARY KEY, level float8)")
		harness.PostgresExec(t, p.SourceURL, "INSERT INTO readings VALUES (1, 1), (2, 'NaN')")

		err := p.tryDrain()
		if !errors.Is(err, db.ErrValue) || !strings.Contains(err.Error(), `column level of public.readings has the value "NaN"`) {
			t.Errorf("the sync returned %v", err)
		}

		p.wantLines("SELECT id FROM readings")
	})
}

//tier:soak MariaDB|MySQL
func TestSQLTargetsFollowRowsAndSchemas(t *testing.T) {
	intoSQLTargets(t, allSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		p.change(`CREATE TABLE words (word text PRIMARY KEY, email varchar(20) NOT NULL UNIQUE, uses int, body text, old int NOT NULL);
			CREATE INDEX ON words (uses, email); CREATE INDEX ON words (lower(word));
			INSERT INTO words SELECT word, word, 1, ` + largeValue + `, 0 FROM unnest('{a,A,"a ",ä,""}'::text[]) word;
			CREATE TABLE visits (at timestamptz, price numeric(6,2), page uuid, count int, PRIMARY KEY (at, price, page));
			INSERT INTO visits SELECT '2024-10-27 00:00+00'::timestamptz + n * interval '30 minutes', n, md5(n::text)::uuid, n FROM generate_series(1, 5) n`)

		p.change("UPDATE words SET uses = 2 WHERE word = 'a'; DELETE FROM words WHERE word = 'A'; UPDATE words SET word = 'b' WHERE word = 'a '",
			"DELETE FROM visits WHERE count = 1; UPDATE visits SET count = 20 WHERE count = 2; UPDATE visits SET at = at + '1 day', count = 30 WHERE count = 3",
			"ALTER TABLE words DROP old")
		p.change(`ALTER TABLE words ADD note text NOT NULL DEFAULT 'it''s \', ADD rank numeric(4,1) DEFAULT 1.5, ALTER email TYPE text, ALTER email DROP NOT NULL`,
			"ALTER TABLE words RENAME uses TO hits; INSERT INTO words (word, note) VALUES ('c', 'new'); UPDATE words SET email = repeat('x', 5000) WHERE word = 'b'")
		p.wantEqual("words", "word", "email", "hits", "body", "note", "words.rank")
		p.wantEqual("visits", "price", "page", "count")
		if strings.Contains(p.log.String(), "copied again") {
			t.Error("a table was copied again")
		}

		p.change("ALTER TABLE words ALTER hits TYPE numeric(30)", "UPDATE words SET hits = 1e25 WHERE word = 'c'",
			"ALTER TABLE visits RENAME TO views; TRUNCATE views; INSERT INTO views VALUES (now(), 1, gen_random_uuid(), 1)",
			"CREATE TABLE later AS SELECT 1 AS id; ALTER TABLE later ADD PRIMARY KEY (id)")
		p.wantEqual("words", "word", "email", "hits", "body", "note")
		p.wantEqual("views", "price", "page", "count")
		p.wantEqual("later", "id")
	})
}

//tier:soak
func TestSQLTargetsKeepTheirOwnConstraints(t *testing.T) {
	intoSQLTargets(t, allSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		const tables = `CREATE TABLE people (id int PRIMARY KEY, email varchar(20) UNIQUE, name varchar(20));
			CREATE TABLE orders (id int PRIMARY KEY, person int, FOREIGN KEY (person) REFERENCES people (id) ON DELETE CASCADE ON UPDATE CASCADE);`
		harness.MariaDBExec(t, p.owner, tables+"ALTER TABLE people ADD COLUMN own int DEFAULT 7")
		wantEqual := func(more ...string) {
			t.Helper()
			p.wantEqual("people", append(more, "id", "email", "name")...)
			p.wantEqual("orders", "id", "person")
		}

		p.change(tables + "INSERT INTO people VALUES (1, 'a', 'Ann'), (2, 'b', 'Bob'), (3, 'c', 'Cy'); INSERT INTO orders VALUES (1, 1), (2, 2), (3, 3)")
		wantEqual()

		harness.MariaDBExec(t, p.owner, "UPDATE people SET own = 8 WHERE id < 3")
		p.change("UPDATE people SET email = 'x' WHERE id = 1; UPDATE people SET email = 'a' WHERE id = 2; UPDATE people SET email = 'b' WHERE id = 1",
			"INSERT INTO people VALUES (4, 'd', 'Di'); UPDATE people SET email = 'e' WHERE id = 3; UPDATE people SET email = 'c' WHERE id = 4; INSERT INTO orders VALUES (4, 4)",
			"DELETE FROM people WHERE id = 3; UPDATE people SET id = 20 WHERE id = 2")
		wantEqual()

		// In MySQL, ALTER TABLE also locks the tables that refer to the table.
		p.change("INSERT INTO orders VALUES (5, 1); ALTER TABLE people ADD age int; UPDATE people SET age = id")
		wantEqual("age")
		p.wantLines("SELECT concat(id, ':', own) FROM people", "1:8", "20:8", "4:7")
	})
}

func TestSQLTargetsShowWholeTransactionsWhileATableIsCopied(t *testing.T) {
	intoSQLTargets(t, quickSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		p.RangeRows = 200
		p.change("CREATE TABLE debit (id int PRIMARY KEY, amount int); CREATE TABLE credit (LIKE debit INCLUDING ALL); INSERT INTO debit VALUES (1, 0); INSERT INTO credit VALUES (1, 0)")

		source := harness.PostgresConnect(t, p.SourceURL)
		harness.PostgresExec(t, p.SourceURL, "CREATE TABLE late (id int PRIMARY KEY, amount int); INSERT INTO late SELECT n, 0 FROM generate_series(1, 2000) n; ANALYZE late")
		stop := p.follow()
		harness.Eventually(t, patience, func() error {
			if _, err := source.Exec(t.Context(), "UPDATE debit SET amount = amount + 1; UPDATE late SET amount = amount + 1 WHERE id % 500 = 0; UPDATE credit SET amount = amount - 1"); err != nil {
				t.Fatal(err)
			}

			p.wantLines("SELECT debit.amount + credit.amount FROM debit, credit", "0")
			_, err := p.targetLines("SELECT 1 FROM late LIMIT 1")
			return err
		})

		stop()
		p.drain()
		p.wantEqual("late", "id", "amount")
		p.wantEqual("debit", "amount")
	})
}

//tier:soak
func TestSQLTargetsWithALenientKeyDeleteOnlyTheSameText(t *testing.T) {
	intoSQLTargets(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, p *sqlTargetPair) {
		harness.MariaDBExec(t, p.owner, "CREATE TABLE words (word varchar(9), code char(4), PRIMARY KEY (word, code)) CHARACTER SET latin1")
		p.change("CREATE TABLE words (word varchar(9), code char(4), PRIMARY KEY (word, code)); INSERT INTO words VALUES ('a', 'x'), ('ü', 'é')")
		p.change("INSERT INTO words VALUES ('A', 'x'); DELETE FROM words WHERE word <> 'a'")
		p.wantLines("SELECT word FROM words", "a")
	})
}
