package host_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// describePreview returns a line for each record.
func describePreview(preview api.Preview) (text string) {
	for _, record := range preview.Records {
		text += "\n" + record.Before.Payload
		for _, step := range record.Steps {
			text += " > " + step.Type + " " + step.Outcome
			if step.Changed {
				text += " " + step.After.Payload
			}
		}
	}

	return text
}

func TestPreviewShowsEachStepAndChangesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the preview has sent a lookup") }))
	defer service.Close()

	handler := connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{Name: "pay", IsHandler: true, NewConfig: func() any { return new(struct{}) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true}
			}},
		New: func(any, connectors.Site) (connectors.Stage, error) {
			t.Error("the preview has built the handler")
			return nil, context.Canceled
		},
	}

	node := serve(t, member(t, dir, "one"), handler)
	write(t, dir+"/in.csv", "n\n1\nmany\n2\n2\n\xff\n")
	apply(t, node.Node, `
steps:
  enabled: false
  input:
    file: {path: "%[1]s/in.csv", format: csv, delete: true}
    steps:
      - cast: {n: integer}
      - filter: n > 1
      - deduplication: {store: "sqlite://%[1]s/keys.db?mode=rwc", ttl_seconds: 60, key: "${payload:n}"}
      - set: {password: hunter2}
  output:
    file: {path: "%[1]s/out"}
    steps: [{dlq: {endpoint: {file: {path: "%[1]s/bad"}}}}]
lookup:
  enabled: false
  input: {file: {path: "%[1]s/in.csv", format: csv}, steps: [{lookup: {from: {http: {url: %[2]q}}, into: x}}]}
  output: {"null": {}}
handler: {enabled: false, handler: pay, input: {file: {path: "%[1]s/in.csv", format: csv}}, output: {"null": {}}}
calls: {enabled: false, input: {http: {url: "127.0.0.1:0"}}, output: {"null": {}}}
`, dir, service.URL)

	for _, test := range []struct {
		route string
		limit int
		want  string
	}{
		{"steps", 0, `
{"n":"1"} > cast passed {"n":1} > filter filtered
{"n":"many"} > cast dead_letter
{"n":"2"} > cast passed {"n":2} > filter passed > deduplication passed > set passed {"n":2,"password":"***"} > file passed
{"n":"2"} > cast passed {"n":2} > filter passed > deduplication filtered
/wo= > file dead_letter`},
		{"lookup", 1, "\n" + `{"n":"1"} > lookup not_run`},
		{"handler", 1, "\n" + `{"n":"1"} > pay not_run`},
	} {
		for range 2 { // the second one must not remember the first
			preview, err := node.api.Preview(t.Context(), test.route, api.PreviewRequest{Limit: test.limit})
			all, _ := json.Marshal(preview)
			if got := describePreview(preview); err != nil || got != test.want || strings.Contains(string(all), "hunter2") || strings.Contains(string(all), "--") {
				t.Fatalf("%v:%s\nwant:%s\n%s", err, got, test.want, all)
			}
		}
	}

	if left, _ := os.ReadDir(dir); len(left) != 2 {
		t.Errorf("the directory has %v, want only the input and the token", left)
	}

	for says, test := range map[string]struct {
		route   string
		request api.PreviewRequest
		code    api.Code
	}{
		"could take records":     {"calls", api.PreviewRequest{}, api.CodeRefused},
		"cannot start or end at": {"steps", api.PreviewRequest{Since: "1h"}, api.CodeRefused},
		"is not a time":          {"steps", api.PreviewRequest{Since: "soon"}, api.CodeUsage},
		"from 1 to 100":          {"steps", api.PreviewRequest{Limit: 101}, api.CodeUsage},
		"not found":              {"other", api.PreviewRequest{}, api.CodeNotFound},
	} {
		if _, err := node.api.Preview(t.Context(), test.route, test.request); err == nil || api.AsError(err).Code != test.code || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %s: %s", err, test.code, says)
		}
	}
}

func TestPreviewRunsOnTheNodeThatHasTheFileAndIsBounded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	one := serve(t, member(t, t.TempDir(), "one")) // it may not read dir
	two := serve(t, member(t, dir, "two", one.Address()))
	write(t, dir+"/in", "\xff\n"+strings.Repeat(strings.Repeat("\x01", 200_000)+"\n", 99))
	apply(t, two.Node, `r: {exit_on_empty: true, input: {file: {path: "%s/in", format: raw}}, output: {"null": {}}}`, dir)
	must(t, two.Wait(patient(t), "r"))

	preview, err := one.api.Preview(t.Context(), "r", api.PreviewRequest{Limit: 100})
	must(t, err)
	if small, large := preview.Records[0].Before, preview.Records[1].Before; preview.Node != "two" ||
		!small.Base64 || small.Payload != "/w==" || small.Truncated || !large.Truncated || large.Size != 200_000 || len(large.Payload) != 16<<10 {
		t.Errorf("node %s: %+v, and %d of %d bytes", preview.Node, small, len(large.Payload), large.Size)
	}

	shown := 0
	for _, record := range preview.Records {
		shown += len(record.Before.Payload)
		for _, step := range record.Steps {
			shown += len(step.After.Payload)
		}
	}

	if shown > 1<<20 || !strings.Contains(fmt.Sprint(preview.Notes), "too large") {
		t.Errorf("%d bytes, with the notes %q", shown, preview.Notes)
	}

	must(t, two.Stop(patient(t)))
	harness.Eventually(t, time.Minute, func() error {
		if _, err := one.api.Preview(t.Context(), "r", api.PreviewRequest{}); err == nil || !strings.Contains(err.Error(), "its data is on node two, which is down") {
			return fmt.Errorf("without the node: %v", err)
		}

		return nil
	})
}
