//go:build servers

package sqlx_test

import (
	"database/sql"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// Columns of inputs.
var (
	fromHex       = &message.Column{Type: message.TypeBytes, Spelling: message.SpellingHex}
	fromBase64    = &message.Column{Type: message.TypeBytes, Spelling: message.SpellingBase64}
	fromBigint    = &message.Column{Type: message.TypeInt, Size: 64}
	fromBool      = &message.Column{Type: message.TypeBool}
	fromDecimal   = &message.Column{Type: message.TypeDecimal}
	fromFloat     = &message.Column{Type: message.TypeFloat, Size: 64}
	fromBits      = &message.Column{Type: message.TypeBits}
	fromBitNumber = &message.Column{Type: message.TypeBits, Size: 10, Spelling: message.SpellingNumber}
	fromDate      = &message.Column{Type: message.TypeDate}
	fromTime      = &message.Column{Type: message.TypeTime}
	fromInstant   = &message.Column{Type: message.TypeInstant, Scale: 6}
	fromInterval  = &message.Column{Type: message.TypeInterval}
	fromJSON      = &message.Column{Type: message.TypeJSON}
	fromJSONText  = &message.Column{Type: message.TypeJSON, Spelling: message.SpellingQuoted}
	fromDocument  = &message.Column{Spelling: message.SpellingExtendedJSON}
	fromCell      = &message.Column{Spelling: message.SpellingCell}
	fromGerman    = &message.Column{Spelling: message.SpellingCell, Notation: &message.Notation{DecimalComma: true, DateOrder: "DMY"}}
)

// valueExample is a value for a column of a type. want is the server's text of what arrives, NULL, or "refused: "
// and a part of the error. A null from a JSON column is the JSON value.
type valueExample struct {
	typ, raw string
	from     *message.Column
	want     string
}

// valueServer is an empty database. url has the least rights of an output.
type valueServer struct {
	url   string
	exec  func(query string)
	value func(query string) string
	// show returns the SQL for the text of a column.
	show func(column, typ string) string
}

func connectedValues(t *testing.T, url string, conn *sql.Conn, show func(column, typ string) string) valueServer {
	return valueServer{
		url: url, show: show,
		exec:  func(query string) { harness.MariaDBExec(t, conn, query) },
		value: func(query string) string { return harness.MariaDBValue[string](t, conn, query) },
	}
}

func sqliteValues(t *testing.T) valueServer {
	db := databases["SQLite"](t)
	return connectedValues(t, db.url, db.open(t), func(column, _ string) string { return "quote(" + column + ")" })
}

// checkValues writes each example by columns: auto and by insert_query. A table has a column for each type.
func checkValues(t *testing.T, server valueServer, settings colconv.Settings, examples []valueExample) {
	t.Helper()
	var types, definitions, tokens []string
	for _, e := range examples {
		if name := "c" + strconv.Itoa(len(types)); !slices.Contains(types, e.typ) {
			types, definitions, tokens = append(types, e.typ), append(definitions, name+" "+e.typ), append(tokens, "${payload:"+name+"}")
		}
	}

	server.exec("CREATE TABLE t (id int, " + strings.Join(definitions, ", ") + ")")
	id := 0
	for epoch, cfg := range []sqlx.Config{
		{Table: "t", Columns: "auto"},
		{InsertQuery: "INSERT INTO t VALUES (${payload:id}, " + strings.Join(tokens, ", ") + ")"},
	} {
		cfg.URL, cfg.Settings = server.url, settings
		r := start(t, cfg, uint64(epoch+1))
		for _, e := range examples {
			id++
			column := "c" + strconv.Itoa(slices.Index(types, e.typ))
			got, err := "", r.commit(t.Context(), describedRow(id, column, e))
			if refused := new(connectors.RowsError); errors.As(err, &refused) {
				got = "refused: " + err.Error()
			} else if err != nil {
				t.Fatalf("%s into %s: %v", e.raw, e.typ, err)
			} else {
				got = server.value(fmt.Sprintf("SELECT coalesce(%s, 'NULL') FROM t WHERE id = %d", server.show(column, e.typ), id))
			}

			if part, isRefusal := strings.CutPrefix(e.want, "refused: "); got != e.want && (!isRefusal || err == nil || !strings.Contains(got, part)) {
				t.Errorf("%.80s into %s (columns: %q): got %s, want %s", e.raw, e.typ, cfg.Columns, got, e.want)
			}
		}
	}
}

func describedRow(id int, column string, e valueExample) *message.Batch {
	batch := batchOf(1, func(int) string { return fmt.Sprintf(`{"id":%d,%q:%s}`, id, column, e.raw) })
	switch {
	case e.from == nil:
	case e.from.Type == message.TypeUnknown:
		batch.DescribeAll(&message.Table{Rest: e.from})
	default:
		table := &message.Table{Columns: []message.Column{*e.from}}
		table.Columns[0].Name = column
		if batch.Describe(table, message.OpRead); e.from == fromJSON && e.raw == "null" {
			batch.NoteJSONNull(0)
		}
	}

	return batch
}

const (
	inexact = "refused: set on_inexact: round"
	unfit   = "refused: doesn't fit"
)

func TestValuesArriveInSQLiteExactlyOrAreRefused(t *testing.T) {
	t.Parallel()
	checkValues(t, sqliteValues(t), colconv.Settings{}, []valueExample{
		{"integer", `"1.5"`, fromCell, `1.5`},
		{"integer", `"abc"`, nil, `'abc'`},
		{"integer", `""`, fromCell, `NULL`},
		{"integer", `"18446744073709551615"`, fromBigint, "refused: 64 bits"},
		{"real", `9007199254740993`, fromBigint, inexact},
		{"real", `"-Infinity"`, fromFloat, `-9.0e+999`},
		{"real", `"NaN"`, fromFloat, unfit},
		{"numeric", `"9007199254740993.0"`, fromDecimal, `9007199254740993`},
		{"numeric", `"1.00000000000000000001"`, fromDecimal, inexact},
		{"numeric", `"10,50"`, fromGerman, `10.5`},
		{"boolean", `"t"`, fromCell, `1`},
		{"text", `"1.00000000000000000001"`, fromDecimal, `'1.00000000000000000001'`},
		{"string", `"007"`, nil, inexact},
		{"json", `1.00000000000000000001`, nil, inexact},
		{"json", `null`, fromJSON, `'null'`},
		{"json", `"123"`, fromJSON, `'"123"'`},
		{"blob", `"3q0="`, fromBase64, `X'DEAD'`},
		{"blob", `"text"`, &message.Column{Type: message.TypeText, Native: "BLOB"}, `'text'`},
		{"", `"007"`, nil, `'007'`},
		{"", `2`, fromFloat, `2.0`},
		{"", `"dead"`, fromHex, `X'DEAD'`},
		{"datetime", `"2024-06-01T12:00:00.000+02:00"`, nil, `'2024-06-01T12:00:00.000+02:00'`},
		{"datetime", `"2024-06-01 12:00:00+02"`, fromInstant, `'2024-06-01 10:00:00'`},
		{"datetime", `1701011230`, nil, `1701011230`},
		{"date", `"03.04.2026"`, fromGerman, `'2026-04-03'`},
		{"date", `"03.04.2026"`, fromCell, "refused: csv.date_format"},
	})
}

func TestSettingsForValuesAreRefusedWhereTheyHaveNoEffect(t *testing.T) {
	t.Parallel()
	const memory = "memory: {topic: t}"
	for want, sides := range map[string][2]string{
		"bytes: is a setting of outputs":        {`sqlx: {url: "postgres://h/d", table: t, cursor_column: id, bytes: hex}`, memory},
		"on_inexact: is a setting of outputs":   {`sqlx: {url: "postgres://h/d", table: t, cursor_column: id, on_inexact: round}`, memory},
		"bytes: needs columns: auto or a query": {memory, `sqlx: {url: "postgres://h/d", table: t, bytes: hex}`},
	} {
		_, err := route.DecodeRoute("r", "input: {"+sides[0]+"}\noutput: {"+sides[1]+"}\n", builtin.Registry())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// SQLite parses the literals of doubles with code of its own.
func TestSQLiteStoresEachDoubleWithAllItsBits(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	numbers := []float64{math.MaxFloat64, math.SmallestNonzeroFloat64}
	for len(numbers) < 20_000 {
		// TestValuesArriveInSQLiteExactlyOrAreRefused pins NaN and infinity.
		if number := math.Float64frombits(random.Uint64()); !math.IsNaN(number) && !math.IsInf(number, 0) {
			numbers = append(numbers, number, random.Float64())
		}
	}

	db := databases["SQLite"](t)
	db.exec(t, "CREATE TABLE t (f real)")
	batch := batchOf(len(numbers), func(i int) string { return fmt.Sprintf(`{"f":%v}`, numbers[i]) })
	if err := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1).commit(t.Context(), batch); err != nil {
		t.Fatal(err)
	}

	stored := selectRows(t, db.open(t), "SELECT f FROM t ORDER BY rowid")
	if len(stored) != len(numbers) {
		t.Fatalf("%d of %d numbers have arrived", len(stored), len(numbers))
	}

	for i, text := range stored {
		if got, _ := strconv.ParseFloat(string(text), 64); got != numbers[i] {
			t.Fatalf("%v became %v", numbers[i], got)
		}
	}
}

func fromArray(element *message.Column) *message.Column {
	return &message.Column{Type: message.TypeArray, Element: element}
}

// postgresValues returns a database whose sessions are not in UTC, and read the month first.
func postgresValues(t *testing.T) valueServer {
	admin := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, admin, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = ''America/New_York''', current_database()); END $$;
		CREATE DOMAIN price AS numeric(12,2); CREATE TYPE mood AS ENUM ('so so', 'good')`)
	conn := harness.PostgresConnect(t, admin)
	server := valueServer{url: harness.PostgresRole(t, admin, harness.PostgresWriter), show: func(column, _ string) string { return column + "::text" }}
	server.exec = func(query string) {
		if _, err := conn.Exec(t.Context(), query); err != nil {
			t.Fatal(err)
		}
	}
	server.value = func(query string) (text string) {
		if err := conn.QueryRow(t.Context(), query).Scan(&text); err != nil {
			t.Fatal(err)
		}

		return text
	}

	server.exec("SET timezone = 'UTC'")
	return server
}

func mysqlValues(t *testing.T, access *harness.MySQLAccess) valueServer {
	name := access.NewDatabase(t)
	server := connectedValues(t, access.UserURL(t, name, harness.MySQLWriter), access.Connect(t, name), func(column, typ string) string {
		if typ == "blob" || typ == "point" || strings.HasPrefix(typ, "bi") && typ != "bigint" {
			return "hex(" + column + ")"
		}

		return "CAST(" + column + " AS char)"
	})

	server.exec("ALTER DATABASE " + name + " CHARACTER SET utf8mb4")
	server.exec("SET NAMES utf8mb4, time_zone = '+00:00'")
	return server
}

// binaryExamples have only types that COPY gets in its binary format.
var binaryExamples = []valueExample{
	{"bytea", `"\\xdeadbeef"`, fromHex, `\xdeadbeef`},
	{"bytea", `"dead00"`, fromHex, `\xdead00`},
	{"bytea", `"3q2+7w=="`, fromBase64, `\xdeadbeef`},
	{"bytea", `""`, fromBase64, `\x`},
	{"bytea", `"hi"`, nil, `\x6869`},
	{"bytea", `{"$binary":{"base64":"3q0=","subType":"00"}}`, fromDocument, `\xdead`},
	{"text", `"3q2+7w=="`, fromBase64, `3q2+7w==`},
	{"text", `""`, fromCell, ``},
	{"text", `{"$oid":"65a000000000000000000001"}`, fromDocument, `65a000000000000000000001`},
	{"varchar(3)", `"äöü"`, nil, `äöü`},
	{"varchar(3)", `"abc "`, nil, unfit},
	{"char(3)", `"abc "`, nil, unfit},
	{"int", `"1.5"`, fromCell, inexact},
	{"int", `2.0`, nil, `2`},
	{"int", `""`, fromCell, `NULL`},
	{"int", `true`, fromBool, `1`},
	{"int", `"0101"`, fromBits, `5`},
	{"int", `"1.234"`, fromGerman, `1234`},
	{"boolean", `1`, fromBigint, `true`},
	{"boolean", `2`, fromBigint, unfit},
	{"boolean", `""`, fromCell, `NULL`},
	{"float8", `9007199254740993`, fromBigint, inexact},
	{"float8", `1234567890123456800`, fromBigint, inexact},
	{"float8", `0.30000000000000004`, nil, `0.30000000000000004`},
	{"float8", `"1.234"`, fromGerman, `1234`},
	{"real", `16777217`, nil, inexact},
	{"date", `"2026-04-03 12:00"`, nil, inexact},
	{"date", `"03.04.2026"`, fromCell, "refused: csv.date_format"},
	{"date", `"03.04.2026"`, fromGerman, `2026-04-03`},
	{"date", `260403`, nil, "refused: not a date"},
	{"date", `""`, fromCell, `NULL`},
	{"date", `"0000-00-00"`, fromDate, unfit},
	{"timestamptz", `"2024-06-01 12:00:00"`, fromInstant, `2024-06-01 12:00:00+00`},
	{"timestamptz", `"2024-06-01 12:00:00.5+02"`, fromInstant, `2024-06-01 10:00:00.5+00`},
	{"timestamptz", `{"$date":"2024-06-01T12:00:00Z"}`, fromDocument, `2024-06-01 12:00:00+00`},
	{"timestamptz", `"2024-06-01T12:00:00.123456789Z"`, nil, `2024-06-01 12:00:00.123457+00`},
	{"timestamp(0)", `"2024-06-01T12:00:00.5"`, nil, inexact},
	{"timestamp(0)", `"2024-06-01T12:00:00+02:00"`, nil, "refused: offset"},
	{"timestamp(0)", `"2024-06-01 12:00:00+02"`, fromInstant, `2024-06-01 10:00:00`},
	{"jsonb", `null`, fromJSON, `null`},
	{"jsonb", `null`, nil, `NULL`},
	{"jsonb", `"123"`, fromJSON, `"123"`},
	{"jsonb", `"123"`, fromJSONText, `123`},
	{"jsonb", `"123"`, fromDocument, `"123"`},
	{"jsonb", `""`, fromCell, `NULL`},
	{"jsonb", `"{good,\"so so\",NULL}"`, fromArray(&message.Column{Type: message.TypeEnum}), `["good", "so so", null]`},
	{"mood", `""`, fromCell, `NULL`},
	{"uuid", `"30313233343536373839616263646566"`, fromHex, `30313233-3435-3637-3839-616263646566`},
	{"float8", `"-Infinity"`, fromFloat, `-Infinity`},
	{"date", `"0044-03-15 BC"`, fromDate, `0044-03-15 BC`},
	{"timestamptz", `"0044-03-15 12:00:00+00 BC"`, fromInstant, `0044-03-15 12:00:00+00 BC`},
	{"timestamptz", `"-infinity"`, fromInstant, `-infinity`},
	{"timestamptz", `"2024-06-01 12:00:00"`, nil, `2024-06-01 16:00:00+00`},
}

var textExamples = []valueExample{
	{"numeric(12,2)", `1.005`, nil, "refused: has the value 1.005, which numeric(12,2) can't hold exactly"},
	{"numeric(12,2)", `1.500`, nil, `1.50`},
	{"numeric(12,2)", `""`, fromCell, `NULL`},
	{"numeric(12,2)", `"10,50"`, fromCell, "refused: csv.decimal_comma"},
	{"numeric(12,2)", `"10,50"`, fromGerman, `10.50`},
	{"numeric(12,2)", `"NaN"`, fromDecimal, `NaN`},
	{"price", `1.005`, nil, inexact},
	{"money", `1.005`, nil, inexact},
	{"money", `"$1,234.50"`, nil, `$1,234.50`},
	{"name", `"` + strings.Repeat("ä", 40) + `"`, nil, unfit},
	{"bit(10)", `5`, fromBitNumber, `0000000101`},
	{"time(0)", `"12:00:00.5"`, nil, inexact},
	{"timetz(0)", `"12:00:00.5+02"`, nil, inexact},
	{"interval", `"-838:59:59"`, fromTime, `-838:59:59`},
	{"interval day to hour", `"1 day 02:00:00"`, fromInterval, `1 day 02:00:00`},
	{"interval day to hour", `"1 day 02:30:00"`, fromInterval, inexact},
	{"bytea[]", `[["3q0=",null],["","AA=="]]`, fromArray(fromBase64), `{{"\\xdead",NULL},{"\\x","\\x00"}}`},
	{"bytea[]", `"[0:0]={\"\\\\xdead\"}"`, fromArray(fromBase64), `[0:0]={"\\xdead"}`},
	{"timestamptz[]", `["2024-06-01 12:00:00"]`, fromArray(fromInstant), `{"2024-06-01 12:00:00+00"}`},
	{"timestamptz[]", `[{"$date":"2024-06-01T12:00:00Z"}]`, fromDocument, `{"2024-06-01 12:00:00+00"}`},
	{"jsonb[]", `["1",1,[2],null]`, fromArray(fromJSON), `{"\"1\"",1,[2],NULL}`},
	{"text[]", `"[\"a\\\"b\",\"c\\nd\"]"`, fromCell, "{\"a\\\"b\",\"c\nd\"}"},
	{"numeric(12,2)[]", `[1,1.005]`, nil, inexact},
	{"numeric(12,2)[]", `"{1,1.005}"`, fromCell, inexact},
	{"numeric(12,2)[]", `"{1, NULL}"`, fromCell, `{1.00,NULL}`},
}

func TestValuesArriveInPostgresExactlyOrAreRefused(t *testing.T) {
	t.Parallel()
	checkValues(t, postgresValues(t), colconv.Settings{}, binaryExamples)
	checkValues(t, postgresValues(t), colconv.Settings{}, slices.Concat(binaryExamples, textExamples))
}

var mysqlExamples = []valueExample{
	{"int", `"1.5"`, fromCell, inexact},
	{"int", `""`, fromCell, `NULL`},
	{"int", `"12abc"`, fromCell, "refused: c0"},
	{"boolean", `"t"`, fromCell, `1`},
	{"boolean", `false`, fromBool, `0`},
	{"bigint", `"-9223372036854775808"`, nil, `-9223372036854775808`},
	{"year", `24`, nil, unfit},
	{"year", `0`, fromBigint, `0000`},
	{"decimal(12,2)", `1.005`, nil, inexact},
	{"decimal(12,2)", `"10,50"`, fromGerman, `10.50`},
	{"double", `9007199254740993`, fromBigint, inexact},
	{"double", `"NaN"`, fromFloat, unfit},
	{"double", `5e-324`, fromFloat, `5e-324`},
	{"float", `3.4028235e38`, fromFloat, `3.40282e38`},
	{"float(7,2)", `1.005`, nil, inexact},
	{"varchar(3)", `"abc "`, nil, unfit},
	{"tinytext", `"` + strings.Repeat("a", 255) + ` "`, nil, unfit},
	{"blob", `"\\xdeadbeef"`, fromHex, `DEADBEEF`},
	{"binary(4)", `"dead"`, fromHex, inexact},
	{"point", `"AAAAAAEBAAAAAAAAAAAA8D8AAAAAAAAAQA=="`, fromBase64, `000000000101000000000000000000F03F0000000000000040`},
	{"bit(10)", `"0000000101"`, fromBits, `5`},
	{"bit(10)", `"true"`, fromCell, `1`},
	{"enum('A','2','😀')", `"A"`, nil, `A`},
	{"enum('A','2','😀')", `"😀"`, nil, `😀`},
	{"enum('A','2','😀')", `"a"`, nil, unfit},
	{"enum('A','2','😀')", `1`, nil, unfit},
	{"set('a','B')", `"B,a"`, nil, `a,B`},
	{"set('a','B')", `""`, nil, ``},
	{"set('a','B')", `"3"`, nil, unfit},
	{"date", `"2026-04-03 12:00:00"`, nil, inexact},
	{"date", `"03.04.26"`, fromCell, "refused: csv.date_format"},
	{"date", `"0044-03-15 BC"`, fromDate, unfit},
	{"datetime", `"2024-06-01 12:00:00+00"`, fromInstant, `2024-06-01 12:00:00`},
	{"datetime", `"2024-06-01T12:00:00+02:00"`, nil, `2024-06-01 10:00:00`},
	{"datetime", `"2024-06-01 12:00:00.5"`, nil, inexact},
	{"datetime", `1701011230`, nil, "refused: not a date"},
	{"timestamp(3) NULL", `{"$date":"2024-06-01T12:00:00.25Z"}`, fromDocument, `2024-06-01 12:00:00.250`},
	{"time", `"-838:59:59"`, fromInterval, `-838:59:59`},
	{"time", `"1 day 02:00:00"`, fromInterval, unfit},
	{"time", `3600`, nil, inexact},
	{"time", `"3600"`, fromCell, inexact},
	{"time", `"12:00:00.5"`, nil, inexact},
	{"json", `null`, fromJSON, `null`},
	{"json", `""`, fromCell, `NULL`},
	{"json", `"{good}"`, fromArray(&message.Column{Type: message.TypeEnum}), `["good"]`},
	{"char(5)", `"ab "`, nil, inexact},
	{"char(5)", `"ab   "`, fromCell, `ab`},
	{"json", `"123"`, fromJSON, `"123"`},
	{"json", `[18446744073709551615]`, nil, `[18446744073709551615]`},
}

func TestValuesArriveInMySQLExactlyOrAreRefused(t *testing.T) {
	t.Parallel()
	checkValues(t, mysqlValues(t, &harness.MySQL(t).MySQLAccess), colconv.Settings{}, slices.Concat(mysqlExamples, []valueExample{
		{"json", `{"a":["1.00000000000000000001",1.00000000000000000001]}`, nil, inexact},
		{"date", `"0000-00-00"`, fromDate, "refused: NO_ZERO_DATE"},
	}))
}

func TestValuesArriveInMariaDBExactlyOrAreRefused(t *testing.T) {
	t.Parallel()
	checkValues(t, mysqlValues(t, &harness.MariaDB(t).MySQLAccess), colconv.Settings{}, slices.Concat(mysqlExamples, []valueExample{
		{"json", `[1.00000000000000000001]`, nil, `[1.00000000000000000001]`},
		{"date", `"0000-00-00"`, fromDate, `0000-00-00`},
		{"datetime", `"2024-00-10 12:00:00"`, nil, `2024-00-10 12:00:00`},
		{"timestamp(3) NULL", `"0000-00-00 00:00:00"`, fromInstant, `0000-00-00 00:00:00.000`},
	}))
}

func TestSettingsAllowRoundingAndNameTheSpellingOfBytes(t *testing.T) {
	t.Parallel()
	settings := colconv.Settings{OnInexact: "round", Bytes: "hex"}
	server := postgresValues(t)
	server.url += map[bool]string{true: "&", false: "?"}[strings.Contains(server.url, "?")] + "datestyle=ISO,DMY"
	checkValues(t, server, settings, []valueExample{
		{"numeric(12,2)", `1.005`, nil, `1.01`},
		{"int", `"1.5"`, fromCell, `2`},
		{"varchar(3)", `"abcd"`, nil, unfit},
		{"date", `"03.04.2026"`, fromCell, `2026-04-03`},
		{"bytea", `"\\xdead"`, fromCell, `\xdead`},
		{"bytea[]", `["dead"]`, nil, `{"\\xdead"}`},
		{"bytea", `"3q0="`, fromBase64, `\xdead`},
		{"bytea", `"text"`, nil, "refused: setting bytes"},
	})
	checkValues(t, mysqlValues(t, &harness.MariaDB(t).MySQLAccess), settings, []valueExample{
		{"datetime", `"2024-12-31T23:59:59.5Z"`, nil, `2025-01-01 00:00:00`},
		{"blob", `"dead"`, nil, `DEAD`},
	})
}

func TestZeroStaysInAColumnWithAutoIncrement(t *testing.T) {
	t.Parallel()
	server := mysqlValues(t, &harness.MySQL(t).MySQLAccess)
	server.exec("CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, name text)")
	r := start(t, sqlx.Config{URL: server.url, Table: "t", Columns: "auto"}, 1)
	commitAll(t, r, `{"id":0,"name":"zero"}`, `{"id":5,"name":"five"}`, `{"name":"next"}`)

	if got := server.value("SELECT group_concat(id, name ORDER BY id) FROM t"); got != "0zero,5five,6next" {
		t.Error(got)
	}
}

func TestStatementsMayDecodeAndRoundValuesThemselves(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		server             valueServer
		table, values, row string
	}{
		{postgresValues(t), "b bytea", "decode(${payload:b}, 'base64'), ${payload:n}::numeric(12,2), ${payload:at}::date", "upper(encode(b, 'hex'))"},
		{mysqlValues(t, &harness.MariaDB(t).MySQLAccess), "b blob", "FROM_BASE64(${payload:b}), round(${payload:n}, 2), date(${payload:at})", "hex(b)"},
	} {
		c.server.exec("CREATE TABLE t (" + c.table + ", n decimal(12,2), at date)")
		batch := batchOf(1, func(int) string { return `{"b":"3q0=","n":1.005,"at":"2024-06-01 12:00:00"}` })
		batch.DescribeAll(&message.Table{Columns: []message.Column{{Name: "b", Type: message.TypeBytes, Spelling: message.SpellingBase64}}})
		if err := start(t, sqlx.Config{URL: c.server.url, InsertQuery: "INSERT INTO t VALUES (" + c.values + ")"}, 1).commit(t.Context(), batch); err != nil {
			t.Fatal(err)
		}

		if got := c.server.value("SELECT concat_ws(' ', " + c.row + ", n, at) FROM t"); got != "DEAD 1.01 2024-06-01" {
			t.Errorf("%s: %s", c.values, got)
		}
	}
}

// The server reports a parameter as numeric, whatever the size of its column is.
func TestAColumnDoesNotRoundAValueOfAnyKindOfInsert(t *testing.T) {
	t.Parallel()
	server := postgresValues(t)
	server.exec(`CREATE TABLE t (id int UNIQUE, twice int GENERATED ALWAYS AS (2 * id) STORED, list int[], "N" numeric, n numeric(12,2))`)
	for epoch, cfg := range []sqlx.Config{
		{InsertQuery: "INSERT INTO t (id, N) VALUES (${payload:id}, ${payload:v})", BulkCopy: true},
		{InsertQuery: "INSERT INTO t VALUES (1, DEFAULT, ARRAY[1, 2], 0, ${payload:v})"},
		{InsertQuery: "INSERT INTO public.t AS old (list[1], n) VALUES (abs(1), ${payload:v}::numeric)"},
		{InsertQuery: "INSERT INTO t (id, n) SELECT coalesce(1, 2), ${payload:v} WHERE ${payload:id} > 0"},
		{InsertQuery: "INSERT INTO t (id) VALUES (${payload:id}) ON CONFLICT (id) DO UPDATE SET list = NULL, n = ${payload:v}"},
		{InsertQuery: "INSERT INTO t (n) VALUES (${payload:in.v})"},
		{InsertQuery: "INSERT INTO t (n) VALUES (${metadata:v})"},
	} {
		cfg.URL = server.url
		batch := batchOf(1, func(int) string { return `{"id":1,"v":1.005,"in":{"v":1.005}}` })
		batch.AddMeta("v", []byte("1.005"))

		err := start(t, cfg, uint64(epoch+1)).commit(t.Context(), batch)
		if err == nil || !strings.Contains(err.Error(), `for column "n" has the value 1.005`) {
			t.Errorf("%s: %v", cfg.InsertQuery, err)
		}
	}
}

// A value that got the type of a neighboring column would change: "007" into 7.
func TestValuesOfAnInsertGetTheTypesOfTheirOwnColumnsInMySQL(t *testing.T) {
	t.Parallel()
	server := mysqlValues(t, &harness.MariaDB(t).MySQLAccess)
	for epoch, c := range []struct{ table, create, insert string }{
		{"computed", "(twice int AS (2 * n) VIRTUAL, code text, n int)", "VALUES (DEFAULT, ${payload:code}, ${payload:n})"},
		{"invisible", "(hidden int INVISIBLE, code text, n int)", "VALUES (${payload:code}, ${payload:n})"},
		{"parts", "(n int, code text) PARTITION BY HASH (n)", "PARTITION (p0) (code, n) VALUES (${payload:code}, ${payload:n})"},
	} {
		server.exec("CREATE TABLE " + c.table + " " + c.create)
		r := start(t, sqlx.Config{URL: server.url, InsertQuery: "INSERT INTO " + c.table + " " + c.insert}, uint64(epoch+1))
		commitAll(t, r, `{"code":"007","n":1}`)
		if got := server.value("SELECT code FROM " + c.table); got != "007" {
			t.Errorf("%s: got %s, want 007", c.table, got)
		}
	}
}

// Hazard: with lc_monetary = de_DE, PostgreSQL reads 10.50 as 1050.
func TestMoneyArrivesInADatabaseWithADecimalComma(t *testing.T) {
	t.Parallel()
	harness.Install(t, "locales-all")
	server := postgresValues(t)
	server.exec(`DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET lc_monetary = ''de_DE.UTF-8''', current_database()); END $$`)
	server.show = func(column, typ string) string {
		return column + "::" + strings.Replace(typ, "money", "numeric", 1) + "::text"
	}

	checkValues(t, server, colconv.Settings{}, []valueExample{
		{"money", `10.50`, nil, `10.50`},
		{"money", `"-1234.5"`, fromCell, `-1234.50`},
		{"money", `"1.234,5"`, fromGerman, `1234.50`},
		{"money", `"1.234,50 €"`, nil, `1234.50`},
		{"money[]", `[10.5, 3]`, nil, `{10.50,3.00}`},
		{"money[]", `[1.005]`, nil, inexact},
		{"numeric", `10.50`, nil, `10.50`},
	})
}
