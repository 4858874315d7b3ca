//go:build servers

package clickhouse_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// refusals writes a batch, and returns the error of each refused row.
func refusals(t *testing.T, writer connectors.PlainWriter, batch *message.Batch) map[int]string {
	t.Helper()
	err := writer.Write(t.Context(), batch, 0, batch.Len())
	refused, ok := errors.AsType[*connectors.RowsError](err)
	if err == nil {
		return nil
	} else if !ok {
		t.Fatal(err)
	}

	causes := map[int]string{}
	for _, row := range refused.Rows {
		causes[row.Index] = row.Err.Error()
	}

	return causes
}

// The server would store each refused value as another one, without an error.
func TestAValueArrivesExactlyOrIsRefused(t *testing.T) {
	t.Parallel()
	examples := []struct{ typ, value, want string }{
		{"UInt8", `255`, "255"},
		{"UInt8", `256`, "refused"},
		{"UInt8", `-1`, "refused"},
		{"UInt8", `""`, "refused"},
		{"UInt8", `null`, "refused"},
		{"UInt8 DEFAULT 7", `null`, "7"},
		{"Int128", `"-170141183460469231731687303715884105728"`, "-170141183460469231731687303715884105728"},
		{"Decimal(12, 2)", `"1.5"`, "1.5"},
		{"Decimal(12, 2)", `1.005`, "refused"},
		{"Float64", `"-Infinity"`, "-inf"},
		{"Float64", `1.7976931348623157e308`, "1.7976931348623157e308"},
		{"Float32", `16777217`, "refused"},
		{"FixedString(2)", `"de"`, "de"},
		{"FixedString(2)", `"d"`, "refused"},
		{"Date", `"1969-12-31"`, "refused"},
		{"Date", `19723`, "2024-01-01"},
		{"Date32", `"03.04.2026"`, "refused"},
		{"DateTime('Europe/Berlin')", `"2024-06-01T12:00:00+00:00"`, "2024-06-01 14:00:00"},
		{"DateTime('Europe/Berlin')", `"2024-06-01 12:00:00"`, "2024-06-01 12:00:00"},
		{"DateTime('UTC')", `1717243200`, "2024-06-01 12:00:00"},
		{"DateTime('UTC')", `1717243200123`, "refused"},
		{"DateTime('UTC')", `"1960-01-05 00:00:00"`, "refused"},
		{"DateTime('UTC')", `"2024-06-01 12:00:00.5"`, "refused"},
		{"DateTime64(3, 'UTC')", `1717243200123`, "2024-06-01 12:00:00.123"},
		{"DateTime64(3, 'UTC')", `1717243200.5`, "2024-06-01 12:00:00.500"},
		{"DateTime64(3, 'UTC')", `-315619200000`, "1960-01-01 00:00:00.000"},
		{"DateTime64(6, 'UTC')", `1717243200`, "2024-06-01 12:00:00.000000"},
		{"DateTime64(6, 'UTC')", `1717243200123456`, "2024-06-01 12:00:00.123456"},
		{"DateTime64(6, 'UTC')", `31536000000000`, "1971-01-01 00:00:00.000000"},
		{"DateTime64(6, 'UTC')", `1717243200123`, "refused"},
		{"DateTime64(6, 'UTC')", `"1717243200123"`, "refused"},
		{"DateTime64(6, 'UTC')", `-315619200000`, "refused"},
		{"DateTime64(9, 'UTC')", `1717243200123456`, "refused"},
		{"DateTime64(9, 'UTC')", `1717243200123456789`, "2024-06-01 12:00:00.123456789"},
		{"Array(DateTime64(9))", `[1717243200123]`, "refused"},
		{"DateTime('UTC')", `20240601`, "refused"},
		{"Date32", `1717243200123`, "refused"},
		{"Time64(3)", `43200123`, "refused"},
		{"Map(String, DateTime64(6))", `{"a":1717243200123}`, "refused"},
		{"Tuple(n Int64, at DateTime64(3, 'UTC'))", `{"at": 1717243200123, "n": 1717243200123}`, "(1717243200123,'2024-06-01 12:00:00.123')"},
		{"Array(Tuple(String, Nullable(DateTime('UTC'))))", `[["a",1717243200],["b",null]]`, "[('a','2024-06-01 12:00:00'),('b',NULL)]"},
		{"Array(Tuple(String, DateTime))", `[["a",1717243200123]]`, "refused"},
		{"Array(Array(Nullable(UInt8)))", `[[1,null],[]]`, "[[1,NULL],[]]"},
		{"Array(UInt8)", `[1,300]`, "refused"},
		{"Array(UInt8)", `[1,null]`, "refused"},
		{"Map(String, UInt8)", `{"a":1}`, "{'a':1}"},
		{"String", `{"a":1}`, `{"a":1}`},
	}

	server := harness.ClickHouse(t)
	var columns, payloads, selected []string
	for i, example := range examples {
		columns = append(columns, fmt.Sprintf("c%d %s", i, example.typ))
		payloads = append(payloads, fmt.Sprintf(`{"id":%d,"c%d":%s}`, i, i, example.value))
		selected = append(selected, fmt.Sprintf("anyIf(toString(c%d), id = %d)", i, i))
	}

	table := server.NewTable(t, "(id Int64, "+strings.Join(columns, ", ")+") ENGINE = MergeTree ORDER BY id")
	refused := refusals(t, openWriter(t, newSink(t, server.URL(), table, "")), batchOf(payloads...))
	stored := strings.Split(server.Query(t, "SELECT "+strings.Join(selected, ", ")+" FROM "+table+" FORMAT TSVRaw"), "\t")
	for i, example := range examples {
		got := stored[i] + refused[i]
		if strings.HasPrefix(got, fmt.Sprintf(`field "c%d" `, i)) {
			got = "refused"
		}

		if got != example.want {
			t.Errorf("%s into %s: got %q, want %q", example.value, example.typ, got, example.want)
		}
	}
}

func TestAListInAStringColumnLeavesPointsAlone(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(tags String, price Float64, weight Float64) ENGINE = MergeTree ORDER BY tags")
	writer := openWriter(t, newSink(t, server.URL(), table, ""))

	for field, want := range map[string]int{"tags": 0, "price": 1} {
		batch := batchOf(`{"weight":"1.250"}`)
		batch.DescribeAll(&message.Table{Rest: colconv.WithAmbiguousPoint(message.Column{Spelling: message.SpellingCell}, []string{field})})
		if refused := refusals(t, writer, batch); len(refused) != want {
			t.Errorf("with commas in %s, it refused %v", field, refused)
		}
	}
}

func TestFieldsWithoutAColumnAreReported(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(order_id UInt32, amount UInt8) ENGINE = MergeTree ORDER BY order_id")
	prepared, err := newSink(t, server.URL(), table, "").Prepare(t.Context(), connectors.Partition{ID: "p"})
	if err != nil {
		t.Fatal(err)
	}

	var log strings.Builder
	dropped := &connectors.DroppedFields{}
	writer, err := prepared.Open(t.Context(), connectors.Claim{Gate: func() error { return nil }, Dropped: dropped, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()

	refused := refusals(t, writer.(connectors.PlainWriter), batchOf(`{"Order ID":1,"note":"x"}`, `{"orderId":2}`, `{"order_id":3,"note":"y"}`))
	if len(refused) != 1 || !strings.Contains(refused[1], `no field has a column: the record has "orderId"`) {
		t.Errorf("refused %v", refused)
	}

	if n := dropped.Counts()["note"]; n != 2 || strings.Count(log.String(), "field=note") != 1 {
		t.Errorf("counted %d, logged %s", n, &log)
	}

	strict := openWriter(t, newSink(t, server.URL(), table, "on_mismatch: fail"))
	if refused := refusals(t, strict, batchOf(`{"order_id":4,"note":"z"}`)); !strings.Contains(refused[0], `field "note" has no column`) {
		t.Errorf("with on_mismatch: fail, refused %v", refused)
	}

	server.Query(t, "ALTER TABLE "+table+" ADD COLUMN note String")
	refused = refusals(t, strict, batchOf(`{"order_id":4,"note":"z"}`))
	if got := server.Query(t, "SELECT order_id, note FROM "+table+" ORDER BY 1"); got != "1\t\n3\t\n4\tz" || refused != nil {
		t.Errorf("rows %q, refused %v", got, refused)
	}
}

func TestASecondFieldForOneColumnIsReported(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id UInt32) ENGINE = MergeTree ORDER BY id")
	writer := openWriter(t, newSink(t, server.URL(), table, "on_mismatch: fail"))
	refused := refusals(t, writer, batchOf(`{"id":1,"ID":2}`, `{"ID":1,"id":2}`, `{"Id":1,"ID":2}`, `{"ID":4}`))
	for i := range 3 {
		if !strings.Contains(refused[i], `field "ID" has no column`) {
			t.Errorf("row %d: %q", i, refused[i])
		}
	}

	if got := server.Query(t, "SELECT id FROM "+table); got != "4" {
		t.Errorf("rows %q", got)
	}
}

func TestAnEmptyCellGetsTheDefaultOfItsColumn(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id UInt32, n UInt8 DEFAULT 7, s String DEFAULT 'x') ENGINE = MergeTree ORDER BY id")
	batch := batchOf(`{"id":"1","n":"","s":""}`)
	batch.DescribeAll(&message.Table{Rest: &message.Column{Spelling: message.SpellingCell}})

	refused := refusals(t, openWriter(t, newSink(t, server.URL(), table, "")), batch)
	if got := server.Query(t, "SELECT n, s, id FROM "+table); got != "7\t\t1" || refused != nil {
		t.Errorf("rows %q, refused %v", got, refused)
	}
}

// SQLite keeps the spelling of a declared type, which may be that of ClickHouse.
func TestTheRangeOfADateIsCheckedForATypeWithTheSameName(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(born Date) ENGINE = MergeTree ORDER BY born")
	batch := batchOf(`{"born":"1960-01-05"}`)
	batch.DescribeAll(&message.Table{System: message.SystemSQLite, Columns: []message.Column{{Name: "born", Type: message.TypeDate, Native: "Date"}}})

	if refused := refusals(t, openWriter(t, newSink(t, server.URL(), table, "")), batch); !strings.Contains(refused[0], "doesn't fit Date") {
		t.Errorf("refused %v, stored %q", refused, server.Query(t, "SELECT born FROM "+table))
	}
}

// firstBatch reads a table in a route with this output.
func firstBatch(t *testing.T, url, table, output string) *message.Batch {
	t.Helper()
	return batchAfter(t, fmt.Sprintf("input: {clickhouse: {url: %q, table: %s, cursor_column: id}}\noutput: %s\n", url, table, output), message.Position{})
}

// batchAfter returns the batch of a route that follows a position.
func batchAfter(t *testing.T, routeText string, position message.Position) *message.Batch {
	t.Helper()
	spec, err := route.DecodeRoute("orders", routeText, builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()

	reader, err := source.Open(t.Context(), connectors.Claim{Epoch: 1, Record: checkpoint.Record{Position: position}, Spec: spec, Budget: message.NewBudget(message.DefaultBudget)})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	batch, err := reader.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	return batch
}

func TestACopyKeepsBytesAndTheRepeatedHourOfAutumn(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	const engine = " ENGINE = MergeTree ORDER BY id"
	source := server.NewTable(t, "(id Int64, at DateTime('Europe/Berlin'), s String, f Float64)"+engine)
	target := server.NewTable(t, "(id Int64, at DateTime('Asia/Tokyo'), s String, f Float64)"+engine)
	server.Query(t, "INSERT INTO "+source+` VALUES (1, 1729989000, unhex('DEAD22005CFF'), nan), (2, 1729992600, 'ä', -inf)`)

	batch := firstBatch(t, server.URL(), source, fmt.Sprintf("{clickhouse: {url: %q, table: %s}}", server.URL(), target))
	refused := refusals(t, openWriter(t, newSink(t, server.URL(), target, "")), batch)
	want := "1729989000\tDEAD22005CFF\tnan\n1729992600\tC3A4\t-inf"
	if got := server.Query(t, "SELECT toUInt32(at), hex(s), f FROM "+target+" ORDER BY id"); got != want || refused != nil {
		t.Errorf("got %q, want %q; refused %v", got, want, refused)
	}

	// Programs that read payloads get the column's own zone.
	batch = firstBatch(t, server.URL(), source, "{file: {path: out.jsonl}}")
	if got := string(batch.Payload(1)); got != `{"id":2,"at":"2024-10-27 02:30:00","s":"ä","f":"-inf"}` || batch.Row(1).Table.Columns[1].Type != message.TypeTimestamp {
		t.Errorf("payload %s", got)
	}
}

// Hazard: the setting that spells times in UTC also changes the text of the cursor, and the order of rows
// with equal cursors. A position that was stored without it then skips or repeats rows.
func TestAPositionDoesNotDependOnHowTimesAreSpelled(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int64, at DateTime('Europe/Berlin')) ENGINE = MergeTree ORDER BY id")
	server.Query(t, "INSERT INTO "+table+" SELECT number, 1729989000 FROM numbers(20)")
	outputs := []string{"{file: {path: out.jsonl}}", fmt.Sprintf("{clickhouse: {url: %q, table: copy}}", server.URL())}

	var position message.Position
	seen := map[string]bool{}
	for run := range 4 {
		batch := batchAfter(t, fmt.Sprintf("input: {clickhouse: {url: %q, table: %s, cursor_column: at}}\noutput: %s\nbatch_size: 5\nexit_on_empty: true\n",
			server.URL(), table, outputs[run%2]), position)
		for i := range batch.Len() {
			id, at, _ := strings.Cut(string(batch.Payload(i)), ",")
			if seen[id] = true; strings.Contains(at, "Z") != (run%2 == 1) {
				t.Errorf("run %d has %s", run, at)
			}
		}

		position = batch.End
	}

	if want := "20 2024-10-27 00:30:00"; len(seen) != 20 || string(position.Token) != want {
		t.Errorf("got %d of 20 rows and the position %q, want %q", len(seen), position.Token, want)
	}
}
