package httpbulk_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestOnlyAJobThatHasSucceededSettlesItsRecords(t *testing.T) {
	t.Parallel()
	const job = `upsert: {path: /u, result: {job: {id: /taskUid, poll: "/tasks/{id}", status: /status, succeeded: [done], failed: [failed], timeout_ms: 100}}}`
	for _, c := range []struct {
		name, config string
		status       int
		text, want   string
	}{
		{"meilisearch", "index: i", 200, `{"status":"canceled"}`, "canceled"},
		{"meilisearch", "index: i", 200, `{"status":"failed","error":{"code":"no_space_left_on_device","type":"system","message":"full"}}`, "failed: full"},
		{"meilisearch", "index: i", 200, `<html>`, "not understood"},
		{"meilisearch", "index: i", 404, `{"code":"task_not_found"}`, "ask for job 1"},
		{"http_bulk", job, 200, `{"status":"paused"}`, "did not end within 100ms"},
		{"http_bulk", job, 503, `{"status":"done"}`, "did not end within 100ms"},
	} {
		service := serve(t, func(r *http.Request, _ string) (int, string) {
			if r.Method == http.MethodGet {
				return c.status, c.text
			}

			return http.StatusAccepted, `{"taskUid":1}`
		})

		w := openWriter(t, newTestSink(t, c.name, fmt.Sprintf("{url: %q, %s}", service.URL, c.config)))
		if got, err := outcomes(t, w, changes("", `{"id":1}`)); got != "waits" || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: the record %s: %v", c.text, got, err)
		}
	}
}
