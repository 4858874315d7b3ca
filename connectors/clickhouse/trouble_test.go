//go:build servers

package clickhouse_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/test/harness"
)

// front is a proxy that can answer inserts in place of the server.
type front struct {
	*httptest.Server
	answer  atomic.Pointer[http.HandlerFunc]
	maxRows atomic.Int64
}

func newFront(t *testing.T, server *harness.ClickHouseServer) *front {
	f, forward := new(front), httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Addr})
	f.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))

		switch answer, most := f.answer.Load(), f.maxRows.Load(); {
		case answer != nil && len(body) > 0:
			(*answer)(w, r)
		case most > 0 && int64(bytes.Count(body, []byte("\n"))) > most:
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		default:
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(f.Close)

	return f
}

// timeout is short only for the test that waits for it.
func (*front) timeout(t *testing.T) string {
	if strings.Contains(t.Name(), "no_answer") {
		return "3000"
	}

	return "60000"
}

func (f *front) answerWith(answer http.HandlerFunc) func(*testing.T) func() {
	return func(*testing.T) func() {
		f.answer.Store(&answer)
		return func() { f.answer.Store(nil) }
	}
}

func (f *front) troubles(server *harness.ClickHouseServer, table string) []sinktest.Trouble {
	reply := func(status int, body string, header ...string) func(*testing.T) func() {
		return f.answerWith(func(w http.ResponseWriter, _ *http.Request) {
			for ; len(header) > 0; header = header[2:] {
				w.Header().Set(header[0], header[1])
			}

			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		})
	}

	alter := func(begin, end string) func(t *testing.T) func() {
		return func(t *testing.T) func() {
			server.Query(t, fmt.Sprintf(begin, table))
			return func() { server.Query(t, fmt.Sprintf(end, table)) }
		}
	}

	return []sinktest.Trouble{
		{Name: "the table is away", Begin: alter("RENAME TABLE %s TO %[1]s_away", "RENAME TABLE %s_away TO %[1]s")},
		{Name: "too many parts", Begin: alter("ALTER TABLE %s MODIFY SETTING parts_to_throw_insert = 1", "ALTER TABLE %s RESET SETTING parts_to_throw_insert")},
		{Name: "an expression fails for all rows", Begin: alter("ALTER TABLE %s ADD COLUMN x UInt8 MATERIALIZED throwIf(id >= 0)", "ALTER TABLE %s DROP COLUMN x")},
		{Name: "200 with the header of an exception", Begin: reply(http.StatusOK, "", "X-ClickHouse-Exception-Code", "209")},
		{Name: "200 with a late exception", Begin: reply(http.StatusOK, "\r\n__exception__\r\nCode: 241. DB::Exception: Memory limit exceeded\n")},
		{Name: "200 from a proxy", Begin: reply(http.StatusOK, "<html>Sign in</html>")},
		{Name: "Retry-After", Begin: reply(http.StatusTooManyRequests, "", "Retry-After", "7"), Pause: 7 * time.Second},
	}
}

func TestABadRowNeverBlocksTheOthers(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	for _, c := range []struct{ columns, good, bad string }{
		{"v Array(String)", `["a"]`, `"x"`},
		{"v Map(String, Int8)", `{"a":1}`, `"x"`},
		{"v Tuple(Int8, Int8)", `[1,2]`, `[1]`},
		{"v Int8, share Int64 MATERIALIZED intDiv(100, v)", `1`, `0`},
		{"v Int8, ok UInt8 MATERIALIZED throwIf(v < 0)", `1`, `-1`},
		{"v Array(Int8), w Array(Int8) MATERIALIZED arrayMap((a, b) -> a + b, v, [1])", `[1]`, `[1,2]`},
	} {
		table := server.NewTable(t, "(id Int64, "+c.columns+") ENGINE = MergeTree ORDER BY id")
		good, bad := `{"id":1,"v":`+c.good+`}`, `{"id":2,"v":`+c.bad+`}`
		err := openWriter(t, newSink(t, server.URL(), table, "")).Write(t.Context(), batchOf(good, bad, good, good), 0, 4)

		refused, ok := errors.AsType[*connectors.RowsError](err)
		if got := server.Query(t, "SELECT count() FROM "+table); !ok || len(refused.Rows) != 1 || refused.Rows[0].Index != 1 || got != "3" {
			t.Errorf("%s: %s rows, and %v", c.columns, got, err)
		}
	}
}

func TestAnInsertWithTooManyPartitionsIsSplit(t *testing.T) {
	t.Parallel()
	server := harness.ClickHouse(t)
	table := server.NewTable(t, "(id Int64) ENGINE = MergeTree PARTITION BY id ORDER BY id")

	if err := openWriter(t, newSink(t, server.URL(), table, "")).Write(t.Context(), numberedBatch(120, `{"id":%d}`), 0, 120); err != nil {
		t.Fatal(err)
	}

	if got := server.Query(t, "SELECT count() FROM "+table); got != "120" {
		t.Errorf("%s rows, want 120", got)
	}
}
