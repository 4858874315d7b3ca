package main

import (
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

//tier:all
func TestACopySendsItsSpansBeforeItExits(t *testing.T) {
	t.Parallel()
	var spans atomic.Int64
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if plain, err := gzip.NewReader(r.Body); err == nil && r.Header.Get("Content-Encoding") == "gzip" {
			body, _ := io.ReadAll(plain)
			spans.Add(int64(bytes.Count(body, []byte("mqb.outcome"))))
		}
	}))
	defer collector.Close()

	dir := t.TempDir()
	cmd := ctlProcess(t, "copy", "--data-dir", filepath.Join(dir, "state"), csvFile(t, dir, 5000)+"|otel", filepath.Join(dir, "out.jsonl"))
	cmd.Env = append(cmd.Env, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT="+collector.URL, "OTEL_EXPORTER_OTLP_COMPRESSION=gzip")
	if err := cmd.Run(); err != nil || spans.Load() != 10_000 {
		t.Errorf("%d spans, %v", spans.Load(), err)
	}
}

func TestACopyWarnsAboutLostSpans(t *testing.T) {
	t.Parallel()
	collector := httptest.NewServer(http.NotFoundHandler())
	defer collector.Close()

	dir := t.TempDir()
	r := mqbctl(t, "", "copy", "--data-dir", filepath.Join(dir, "state"), csvFile(t, dir, 2)+"|otel?endpoint="+collector.URL, filepath.Join(dir, "out.jsonl"))
	if r.code != 0 || !strings.Contains(r.err, "otel: spans not exported") || !strings.Contains(r.err, "HTTP status 404") {
		t.Errorf("%+v", r)
	}
}

func TestAReplayContinuesTheTraceOfItsLetter(t *testing.T) {
	t.Parallel()
	var exported atomic.Value
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		exported.Store(hex.EncodeToString(body))
	}))
	defer collector.Close()

	r := newMendedRoute(t, `{"n":1}`+"\n")
	r.refuse("t", "true", "no")
	r.define(`{otel: {endpoint: "`+collector.URL+`"}}`, `sqlx: {url: "sqlite://DIR/a.db", table: t, columns: auto}, steps: [`+dlqTo(letterFile)+"]")
	r.run()

	_, parent, _ := strings.Cut(r.read("dead.jsonl"), `"traceparent":"00-`)
	trace, _, _ := strings.Cut(parent, "-")
	exported.Store("")
	r.refuse("t", "false", "no")
	r.dlq(0, "", "replay")

	r.wantRows("t", "1")
	if spans := strings.Count(exported.Load().(string), trace); spans != 2 {
		t.Errorf("the replay has %d spans in the trace %q", spans, trace)
	}
}
