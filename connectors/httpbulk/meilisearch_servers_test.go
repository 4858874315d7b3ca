//go:build servers

package httpbulk_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/test/harness"
)

var indexCount atomic.Int64

func newIndexName() string { return fmt.Sprint("index", indexCount.Add(1)) }

func TestMeilisearchHasEachDocumentOnce(t *testing.T) {
	t.Parallel()
	server := harness.Meilisearch(t)
	sinktest.Run(t, sinktest.Harness{
		Timeout: time.Minute,
		New: func(t *testing.T) *sinktest.Subject {
			index, gateway := newIndexName(), newGateway(t, forwardTo(server.Addr))

			subject := gateway.subject("meilisearch", "index: "+index)
			subject.Rows = func(t *testing.T) [][]byte { return storedDocuments(t, server, index) }
			subject.Refused = func(i int) []byte { return fmt.Appendf(nil, `{"id":"no spaces %d"}`, i) }
			subject.Troubles = []sinktest.Trouble{
				gateway.answering("login page", http.StatusOK, "<html>"),
				gateway.answering("429", http.StatusTooManyRequests, ""),
			}

			return subject
		},
	})
}

func TestMeilisearchFollowsTheChangesOfATable(t *testing.T) {
	t.Parallel()
	server, index := harness.Meilisearch(t), newIndexName()
	w := openWriter(t, newTestSink(t, "meilisearch", fmt.Sprintf(`{url: "http://%s", index: %s, operation: "${metadata:op}"}`, server.Addr, index)))

	// The index doesn't exist yet at the first delete.
	batch := changes("delete", `{"id":0}`, "insert", `{"id":1,"title":"a"}`, "insert", `{"id":2,"title":"b"}`, "update", `{"id":1,"title":"c"}`,
		"delete", `{"id":2}`, "insert", `{"id":3,"title":"d"}`)
	if err := w.Write(t.Context(), batch, 0, batch.Len()); err != nil {
		t.Fatal(err)
	}

	documents := storedDocuments(t, server, index)
	slices.SortFunc(documents, bytes.Compare) // the server promises no order
	if got := fmt.Sprintf("%s", documents); got != `[{"id":1,"title":"c"} {"id":3,"title":"d"}]` {
		t.Errorf("the index has %s", got)
	}
}

func TestMeilisearchSaysWhoseFaultAFailedTaskIs(t *testing.T) {
	t.Parallel()
	server, index := harness.Meilisearch(t), newIndexName()
	for _, c := range []struct{ key, payload, want string }{
		{"id", `{"id":1}`, "written"},
		{"id", `{"id":"a b"}`, "refused"},
		{"id", `{"name":"no id"}`, "refused"},
		{"id", `{"id":1,"size":1e999}`, "refused"},
		{"isbn", `{"isbn":1}`, "waits"}, // the index has another primary key
	} {
		w := openWriter(t, newTestSink(t, "meilisearch", fmt.Sprintf(`{url: "http://%s", index: %s, primary_key: %s}`, server.Addr, index, c.key)))
		if got, err := outcomes(t, w, changes("", c.payload)); got != c.want {
			t.Errorf("%s %s, want %s: %v", c.payload, got, c.want, err)
		}
	}
}

func storedDocuments(t *testing.T, server *harness.MeilisearchServer, index string) (documents [][]byte) {
	t.Helper()
	response, err := http.Get(fmt.Sprintf("http://%s/indexes/%s/documents?limit=10000", server.Addr, index))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}

	for _, document := range gjson.GetBytes(body, "results").Array() {
		documents = append(documents, []byte(document.Raw))
	}

	return documents
}
