//go:build servers

package clickhouse_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func newSource(t *testing.T, url, table, keys string) connectors.Source {
	t.Helper()
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {clickhouse: {url: %q, table: %s, %s}}\n", url, table, keys), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return source
}

var filler = strings.Repeat("x", 5000)

//tier:soak large
func TestSource(t *testing.T) {
	t.Parallel()
	t.Run("small", func(t *testing.T) { testSource(t, 20) })
	t.Run("large", func(t *testing.T) { testSource(t, 60) })
}

func testSource(t *testing.T, records int) {
	server := harness.ClickHouse(t)
	const columns = "(id Int64, text String) ENGINE = MergeTree ORDER BY id"
	sourcetest.Run(t, sourcetest.Harness{
		Blocked: 300 * time.Millisecond,
		Records: records,
		New: func(t *testing.T) *sourcetest.Subject {
			table := server.NewTable(t, columns)
			insert := func(t *testing.T, from, n int) {
				server.Query(t, fmt.Sprintf("INSERT INTO %s SELECT number - 20, repeat('x', 5000) FROM numbers(%d, %d)", table, from, n))
			}
			return &sourcetest.Subject{
				Open: func(t *testing.T) connectors.Source {
					return newSource(t, server.URL(), table, "cursor_column: id, polling_interval_ms: 10")
				},
				Append:  insert,
				Payload: func(i int) []byte { return fmt.Appendf(nil, `{"id":%d,"text":"%s"}`, i-20, filler) },
				Resumes: true,
				Replace: func(t *testing.T) {
					server.Query(t, "DROP TABLE "+table)
					server.Query(t, "CREATE TABLE "+table+" "+columns)
					insert(t, 0, 50)
				},
			}
		},
	})
}

// Hazard: rows with the value of the last row of a batch are skipped, or come again forever.
func TestRowsWithEqualCursorsComeOnce(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(at DateTime64(3, 'Europe/Berlin'), n Int64) ENGINE = MergeTree ORDER BY at")
	server.Query(t, "INSERT INTO "+table+" SELECT toDateTime64('2026-10-25 02:30:00', 3) + intDiv(number, 5), number FROM numbers(20)")
	source := newSource(t, server.URL(), table, "cursor_column: at, select_columns: n")
	seen, at := map[string]bool{}, message.Position{}
	for epoch := uint64(1); len(seen) < 20; epoch++ {
		reader, err := source.Open(t.Context(), connectors.Claim{
			Epoch: epoch, Record: checkpoint.Record{Position: at}, Spec: &route.Spec{BatchSize: 3, MaxRecordBytes: 1000},
			Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		batch, err := reader.Read(ctx)
		cancel()
		if err != nil {
			t.Fatalf("after %d rows: %v", len(seen), err)
		}

		for i := range batch.Len() {
			if row := string(batch.Payload(i)); seen[row] {
				t.Fatalf("%s came again", row)
			} else {
				seen[row] = true
			}
		}

		if batch.End.Compare(at) <= 0 {
			t.Fatalf("position %q after %q", batch.End.Sort, at.Sort)
		}

		at = batch.End
		batch.Release()
		_ = reader.Close()
	}
}

func TestLookupQueryAnswersWithARow(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id String, score Int64) ENGINE = MergeTree ORDER BY id")
	server.Query(t, "INSERT INTO "+table+` VALUES ('a', 1), ('it\'s \\', 2)`)
	spec, err := route.DecodeRoute("orders", fmt.Sprintf(
		"input: {static: x}\noutput: {request: {to: {clickhouse: {url: %q, table: %s, lookup_query: 'SELECT score FROM %s WHERE id = ${payload:id}'}}, forward_to: {}}}\n",
		server.URL(), table, table), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sink, err := builtin.Registry().RequestSink(*spec.Output.Config.(route.Requester).Request(), spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	writer := openWriter(t, sink).(connectors.ReplyWriter)
	replies := message.NewBatch()
	if err := writer.WriteReply(t.Context(), batchOf(`{"id":"a"}`, `{"id":"it's \\"}`, `{"id":"b"}`, `{}`), 0, 4, replies); err != nil {
		t.Fatal(err)
	}

	if replies.Len() != 2 || string(replies.Payload(0)) != `{"score":1}` || string(replies.Payload(1)) != `{"score":2}` {
		t.Errorf("%d answers: %s", replies.Len(), replies.Arena)
	}
}
