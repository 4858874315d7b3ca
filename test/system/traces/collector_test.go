//go:build servers

// Package traces_test runs routes with otel against a receiver that is built on the official OTLP types.
package traces_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "OTEL_") {
			_ = os.Unsetenv(name)
		}
	}

	_ = os.Setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
	harness.Main(m)
}

// span has the attributes of a span and its resource, and its fields under names without a dot.
type span map[string]string

func (s span) show(keys ...string) string {
	var values []string
	for _, key := range keys {
		if s[key] != "" {
			values = append(values, s[key])
		}
	}

	return strings.Join(values, " ")
}

// collector speaks both protocols on one port.
type collector struct {
	collectorpb.UnimplementedTraceServiceServer
	*httptest.Server

	mu     sync.Mutex
	spans  []span
	header http.Header
}

func newCollector(t *testing.T) *collector {
	c := newUnstartedCollector(t)
	c.Start()

	return c
}

func newUnstartedCollector(t *testing.T) *collector {
	c, service := &collector{}, grpc.NewServer()
	collectorpb.RegisterTraceServiceServer(service, c)
	c.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		c.header = r.Header.Clone()
		c.mu.Unlock()

		if r.Header.Get("Content-Type") != "application/x-protobuf" {
			service.ServeHTTP(w, r)
			return
		}

		var request collectorpb.ExportTraceServiceRequest
		body, _ := io.ReadAll(r.Body)
		if err := proto.Unmarshal(body, &request); err != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("request to %s: %v", r.URL, err)
		}

		_, _ = c.Export(r.Context(), &request)
	}))

	c.Config.Protocols = new(http.Protocols)
	c.Config.Protocols.SetHTTP1(true)
	c.Config.Protocols.SetHTTP2(true)
	c.Config.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(c.Close)
	t.Cleanup(service.Stop)

	return c
}

func (c *collector) Export(_ context.Context, request *collectorpb.ExportTraceServiceRequest) (*collectorpb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	resource := request.ResourceSpans[0]
	for _, s := range resource.ScopeSpans[0].Spans {
		flat := span{"name": s.Name, "kind": s.Kind.String(), "state": s.TraceState, "text": s.String(),
			"trace": hex.EncodeToString(s.TraceId), "id": hex.EncodeToString(s.SpanId), "parent": hex.EncodeToString(s.ParentSpanId),
			"start": fmt.Sprint(s.StartTimeUnixNano), "end": fmt.Sprint(s.EndTimeUnixNano)}
		if s.Status.GetCode() == tracepb.Status_STATUS_CODE_ERROR {
			flat["status"] = "ERROR"
		}

		for _, a := range slices.Concat(resource.Resource.Attributes, s.Attributes) {
			if flat[a.Key] = a.Value.GetStringValue(); flat[a.Key] == "" {
				flat[a.Key] = fmt.Sprint(a.Value.GetIntValue() % (1 << 32)) // the ordinals of callers begin with the epoch
			}
		}

		c.spans = append(c.spans, flat)
	}

	return &collectorpb.ExportTraceServiceResponse{}, nil
}

func (c *collector) step() string { return fmt.Sprintf("{otel: {endpoint: %q}}", c.URL) }

func (c *collector) received() []span {
	c.mu.Lock()
	defer c.mu.Unlock()

	return slices.Clone(c.spans)
}

func (c *collector) await(t *testing.T, n int) []span {
	t.Helper()
	harness.Eventually(t, time.Minute, func() error {
		if got := c.received(); len(got) < n {
			return fmt.Errorf("%d of %d spans: %v", len(got), n, got)
		}

		return nil
	})

	return c.received()
}

// expect compares the outcomes of all spans, in any order.
func (c *collector) expect(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, s := range c.received() {
		got = append(got, s.show("mqb.ordinal", "name", "mqb.outcome", "status", "error.type", "mqb.dlq.entry", "mqb.failed_attempts"))
	}

	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("got spans:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// node runs routes, in which DIR is its directory.
type node struct {
	*mqb.Node
	dir string

	mu  sync.Mutex
	log bytes.Buffer
}

func startNode(t *testing.T, input string, egress ...string) *node {
	t.Helper()
	n := &node{dir: t.TempDir()}
	check(t, os.WriteFile(filepath.Join(n.dir, "in"), []byte(input), 0o600))

	var err error
	n.Node, err = mqb.Start(t.Context(), mqb.Config{DataDir: t.TempDir(), Plugins: []mqb.Plugin{mqb.Types(builtin.Registry())},
		Log: slog.New(slog.NewTextHandler(n, nil)), Limits: &mqb.Limits{FileRoots: []string{filepath.Dir(n.dir)}, SecretDirs: []string{n.dir}, Egress: egress}})
	check(t, err)
	t.Cleanup(func() { _ = n.Stop(context.Background()) })

	return n
}

func (n *node) Write(line []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	return n.log.Write(line)
}

func (n *node) expectLog(t *testing.T, part string) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()

	if !strings.Contains(n.log.String(), part) {
		t.Errorf("no %q in the log:\n%s", part, &n.log)
	}
}

func (n *node) apply(t *testing.T, format string, args ...any) {
	t.Helper()
	_, err := n.Apply(t.Context(), strings.ReplaceAll(fmt.Sprintf(format, args...), "DIR", n.dir))
	check(t, err)
}

// copyInput runs a route over the node's input, and stops the node.
func (n *node) copyInput(t *testing.T, steps, output string) error {
	t.Helper()
	n.apply(t, `r: {exit_on_empty: true, reconnect_interval_ms: 10, input: {file: {path: DIR/in, format: raw}, steps: [%s]}, output: %s}`, steps, output)
	err := n.Wait(t.Context(), "r")
	check(t, n.Stop(t.Context()))

	return err
}

func (n *node) read(t *testing.T, pattern string) string {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(n.dir, pattern))
	if len(names) != 1 {
		t.Fatalf("%s matches %v", pattern, names)
	}

	text, err := os.ReadFile(names[0])
	check(t, err)

	return string(text)
}

// serve starts a service that answers with the status that answer returns.
func serve(t *testing.T, answer func(r *http.Request, body string) int) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.WriteHeader(answer(r, string(body)))
		_, _ = w.Write(body)
	}))
	t.Cleanup(server.Close)

	return server.URL
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
