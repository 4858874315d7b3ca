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
	"github.com/mqbridge/mqb/internal/convert"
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
func checkValues(t *testing.T, server valueServer, settings convert.Settings, examples []valueExample) {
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
	checkValues(t, sqliteValues(t), convert.Settings{}, []valueExample{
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

	for i, text := range selectRows(t, db.open(t), "SELECT f FROM t ORDER BY rowid") {
		if got, _ := strconv.ParseFloat(string(text), 64); got != numbers[i] {
			t.Fatalf("%v became %v", numbers[i], got)
		}
	}
}
