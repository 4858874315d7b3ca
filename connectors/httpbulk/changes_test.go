package httpbulk_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func newBooks(name string, logsOldRows bool) *message.Table {
	return &message.Table{System: message.SystemPostgres, Name: name, Columns: []message.Column{{Name: "id"}, {Name: "big"}}, Key: []int{0}, FullBefore: logsOldRows}
}

// transactionOf makes changes of "operation payload [old id]". An update without big, or with null, has left it unchanged.
func transactionOf(table *message.Table, lines ...string) *message.Batch {
	ops := map[string]message.Op{"insert": message.OpInsert, "update": message.OpUpdate, "delete": message.OpDelete, "truncate": message.OpTruncate}
	batch := message.NewBatch()
	for i, line := range lines {
		parts := strings.Fields(line)
		batch.Append([]byte(parts[1]), int64(i), int64(i+1))
		batch.AddText("op", parts[0])
		batch.AddText("postgres.table", table.Name)
		batch.AddText("postgres.lsn", "0/1")
		batch.Describe(table, ops[parts[0]])

		if parts[0] == "update" && !strings.Contains(parts[1], `"big":"`) {
			batch.NoteUnchanged(1)
		}

		if len(parts) > 2 {
			batch.NoteBefore(0, []byte(parts[2]))
		}
	}

	return batch
}

func TestAChangeIsAppliedOrRefusedWithItsFix(t *testing.T) {
	t.Parallel()
	const part, move, plain = `update {"id":1}`, `update {"id":2} 1`, "upsert: {path: /u}, delete: {path: /d}"
	for _, c := range []struct{ name, config, change, requests, refusal string }{
		{"typesense", "collection: c", part, "GET /collections/c/documents/1 |POST /collections/c/documents/import?action=emplace {\"id\":1}\n", ""},
		{"typesense", "collection: c, on_truncate: delete", "truncate {}", "DELETE /collections/c/documents?truncate=true ", ""},
		{"typesense", "collection: c", `update {"id":".."} 1`, "", "would change the path"},
		{"qdrant", "collection: c, on_truncate: delete", "truncate {}", `POST /collections/c/points/delete?wait=true {"filter":{}}`, ""},
		{"qdrant", "collection: c, on_truncate: ignore", "truncate {}", "", ""},
		{"qdrant", "collection: c", "truncate {}", "", "on_truncate: delete"},
		{"qdrant", "collection: c", part, "", "REPLICA IDENTITY FULL"},
		{"http_bulk", plain, part, "POST /u {\"id\":1}\n", ""},
		{"http_bulk", plain, move, "", "REPLICA IDENTITY FULL"},
		{"http_bulk", plain, `update {"id":2,"big":"a"} 1`, "POST /d [1]|POST /u {\"id\":2,\"big\":\"a\"}\n", ""},
	} {
		service := serve(t, func(*http.Request, string) (int, string) {
			return http.StatusOK, `{"success":true,"num_deleted":1,"status":"ok"}`
		})
		w := openWriter(t, newTestSink(t, c.name, fmt.Sprintf(`{url: %q, operation: "${metadata:op}", %s}`, service.URL, c.config)))

		got, err := outcomes(t, w, transactionOf(newBooks("books", false), c.change))
		if c.refusal == "" && got != "written" || c.refusal != "" && (got != "refused" || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s, %s: %s: %v", c.name, c.change, got, err)
		}

		if got := strings.Join(service.requests, "|"); got != c.requests {
			t.Errorf("%s, %s: the service got %q", c.name, c.change, got)
		}
	}
}

func TestATruncateSparesTheDocumentsOfOtherTables(t *testing.T) {
	t.Parallel()
	for collection, want := range map[string]string{"shared": "refused", "${metadata:postgres.table}": "written"} {
		service := serve(t, func(*http.Request, string) (int, string) { return http.StatusOK, `{"status":"ok"}` })
		w := openWriter(t, newTestSink(t, "qdrant", fmt.Sprintf(`{url: %q, operation: "${metadata:op}", on_truncate: delete, collection: %q}`, service.URL, collection)))

		_, _ = outcomes(t, w, transactionOf(newBooks("old", false), `insert {"id":1}`))
		if got, err := outcomes(t, w, transactionOf(newBooks("new", false), "truncate {}")); got != want {
			t.Errorf("%s: %s: %v", collection, got, err)
		}
	}
}

func TestOnTruncateIsRefusedIfItCannotWork(t *testing.T) {
	t.Parallel()
	for config, want := range map[string]string{"index: i": "needs operation", `index: "${payload:app}", operation: "${metadata:op}"`: "has no fields"} {
		_, err := route.DecodeRoute("r", "input: {static: x}\noutput: {meilisearch: {url: 'http://h', on_truncate: delete, "+config+"}}", builtin.Registry())
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", config, err)
		}
	}
}

func TestWholeAndPartialUpdatesShareFewRequests(t *testing.T) {
	t.Parallel()
	service := serve(t, func(_ *http.Request, body string) (int, string) {
		return http.StatusOK, `{"items":[` + strings.Repeat(`,{"index":{"status":200}}`, strings.Count(body, "\n")/2)[1:] + `]}`
	})

	var lines []string
	for id := range 50 {
		lines = append(lines, fmt.Sprintf(`insert {"id":%d,"big":"a"}`, id), fmt.Sprintf(`update {"id":%d}`, id))
	}

	w := openWriter(t, newTestSink(t, "elasticsearch", fmt.Sprintf(`{url: %q, operation: "${metadata:op}", index: i}`, service.URL)))
	if _, err := outcomes(t, w, transactionOf(newBooks("books", false), lines...)); err != nil || len(service.requests) != 2 {
		t.Errorf("%d requests: %v", len(service.requests), err)
	}
}
