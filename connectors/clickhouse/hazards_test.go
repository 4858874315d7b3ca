//go:build servers

package clickhouse_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// follow returns a function that checks the rows which are new since its last call.
func follow(t *testing.T, source connectors.Source) (expect func(want string)) {
	t.Helper()
	reader, err := source.Open(t.Context(), connectors.Claim{
		Epoch: 1, Spec: &route.Spec{BatchSize: 3, MaxRecordBytes: 1000, ExitOnEmpty: true},
		Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = reader.Close() })
	return func(want string) {
		t.Helper()
		var rows []byte
		for len(rows) <= len(want) {
			batch, err := reader.Read(t.Context())
			if errors.Is(err, connectors.ErrEndOfInput) {
				break
			} else if err != nil {
				t.Fatal(err)
			}

			for i := range batch.Len() {
				rows = append(rows, batch.Payload(i)...)
			}

			batch.Release()
		}

		if string(rows) != want {
			t.Fatalf("read %s, want %s", rows, want)
		}
	}
}

// Regression: the reader skipped a new row in place of the old one that a merge had removed.
func TestAMergeOfTheLastRowLosesNoOther(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int64, v Int64) ENGINE = ReplacingMergeTree(v) ORDER BY id")
	server.Query(t, "INSERT INTO "+table+" VALUES (1, 1), (2, 1)")
	expect := follow(t, newSource(t, server.URL(), table, "cursor_column: v, select_columns: v"))
	expect(`{"v":1}{"v":1}`)
	server.Query(t, "INSERT INTO "+table+" VALUES (1, 2), (2, 3)")
	server.Query(t, "OPTIMIZE TABLE "+table+" FINAL")
	expect(`{"v":2}{"v":3}`)
}

func TestACursorMayHaveABackslash(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(path String, n Int64) ENGINE = MergeTree ORDER BY path")
	server.Query(t, "INSERT INTO "+table+` VALUES ('c:\\a', 1), ('c:\\new', 2)`)
	follow(t, newSource(t, server.URL(), table, "cursor_column: path, select_columns: n"))(`{"n":1}{"n":2}`)
}

func TestSettleDelayLeavesTimeForLateRows(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(at DateTime, n Int64) ENGINE = MergeTree ORDER BY at")
	server.Query(t, "INSERT INTO "+table+" VALUES (now() - 9000, 1), (now(), 3)")
	expect := follow(t, newSource(t, server.URL(), table, "cursor_column: at, select_columns: n, settle_delay: 1h"))
	expect(`{"n":1}`)
	server.Query(t, "INSERT INTO "+table+" VALUES (now() - 8000, 2)")
	expect(`{"n":2}`)
}

// Regression: the search for a bad row cut an unpacked record into inserts with the same token.
func TestPartsOfARecordHaveTheirOwnTokens(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int64)"+keepsTokens)
	batch := message.NewBatch()
	for part, payload := range []string{`{"id":1}`, `{"id":"bad"}`, `{"id":3}`} {
		batch.Append([]byte(payload), 0, 1)
		batch.AddText(route.PartKey, fmt.Sprint(part))
	}

	err := openWriter(t, newSink(t, server.URL(), table, "")).Write(t.Context(), batch, 0, 3)
	if got := server.Query(t, "SELECT count() FROM "+table); got != "2" {
		t.Errorf("%s rows, want 2: %v", got, err)
	}
}

func TestALookupByOneKeyMakesOneQuery(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int64, n Int64) ENGINE = MergeTree ORDER BY id")
	server.Query(t, "INSERT INTO "+table+" VALUES (1, 1), (1, 3), (1, 2), (2, 7)")
	target, _ := url.Parse(server.URL())
	var queries atomic.Int64
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		queries.Add(1)
		r.SetURL(target)
	}})
	defer proxy.Close()

	few := []string{`{"id":2}`, `{"id":-9}`, `{"id":1}`, `{"id":"2"}`}
	many := few
	for id := len(few); id < 1024; id++ {
		many = append(many, fmt.Sprintf(`{"id":%d}`, id))
	}

	for _, test := range []struct {
		query    string
		payloads []string
		want     string
		isOne    bool
	}{
		{"n FROM @ WHERE id = ${payload:id} ORDER BY n DESC LIMIT 1", many, `0{"n":7} 2{"n":3} 3{"n":7} `, true},
		{"* FROM @ WHERE n = 3 AND id IN (${payload:id})", few, `2{"id":1,"n":3} `, true},
		{"sum(n) AS s FROM @ WHERE id = ${payload:id} GROUP BY id", few, `0{"s":7} 2{"s":6} 3{"s":7} `, true},
		{"count() AS c FROM @ WHERE id = ${payload:id}", few, `0{"c":1} 1{"c":0} 2{"c":3} 3{"c":1} `, false},
		{"n FROM @ WHERE n = 1 OR n > 0 AND id = ${payload:id} ORDER BY n", few[:2], `0{"n":1} 1{"n":1} `, false},
		{"0-${payload:id} AS n", few[:2], `0{"n":-2} 1{"n":9} `, false},
		{"n FROM @ WHERE id = ${payload:id}", []string{`{"id":"bad"}`, `{"id":2}`}, `1{"n":7} `, false},
	} {
		spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {static: x}\noutput: {request: {to: {clickhouse: {url: %q, table: %s, lookup_query: 'SELECT %s'}}, forward_to: {}}}",
			proxy.URL, table, strings.ReplaceAll(test.query, "@", table)), builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		sink, err := builtin.Registry().RequestSink(*spec.Output.Config.(route.Requester).Request(), spec, connectors.Env{})
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { _ = sink.Close() })
		writer, replies := openWriter(t, sink).(connectors.ReplyWriter), message.NewBatch()
		queries.Store(0)
		err = writer.WriteReply(t.Context(), batchOf(test.payloads...), 0, len(test.payloads), replies)
		var got []byte
		for i := range replies.Len() {
			got = fmt.Appendf(got, "%d%s ", replies.Msg(i).Ordinal, replies.Payload(i))
		}

		if string(got) != test.want || test.isOne && queries.Load() != 1 {
			t.Errorf("%s: %s in %d queries, %v", test.query, got, queries.Load(), err)
		}
	}
}
