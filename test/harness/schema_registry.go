package harness

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"
)

// RegistryServer is a stand-in for a schema registry: franz-go's srfake on loopback.
type RegistryServer struct {
	URL string
	// Store has the schemas. Its Handler gives the ordinary answers.
	Store *srfake.Registry

	server   *http.Server
	answer   atomic.Pointer[http.HandlerFunc]
	requests atomic.Int64
}

// SchemaRegistry starts an empty registry that ends with the test.
func SchemaRegistry(t testing.TB) *RegistryServer {
	t.Helper()
	r := &RegistryServer{URL: fmt.Sprint("http://127.0.0.1:", FreePort(t)), Store: srfake.NewRegistry()}
	r.Answer(nil)
	r.Restart(t)
	t.Cleanup(r.Stop)

	return r
}

// SchemaPrefix returns the bytes that begin a message with this schema.
func SchemaPrefix(id int) []byte { return binary.BigEndian.AppendUint32([]byte{0}, uint32(id))[:5:5] }

// Register adds an Avro schema to a subject, and returns its id.
func (r *RegistryServer) Register(t testing.TB, subject, schema string) int {
	t.Helper()
	return r.RegisterSchema(t, subject, sr.Schema{Schema: schema})
}

// RegisterSchema is Register for any type, and for schemas with references.
func (r *RegistryServer) RegisterSchema(t testing.TB, subject string, schema sr.Schema) int {
	t.Helper()
	id, _, err := r.Store.RegisterSchema(subject, schema)
	if err != nil {
		t.Fatal(err)
	}

	return id
}

// Stop closes the port and all connections.
func (r *RegistryServer) Stop() { _ = r.server.Close() }

// Restart starts a stopped registry with the same port and schemas.
func (r *RegistryServer) Restart(t testing.TB) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(context.Background(), "tcp", strings.TrimPrefix(r.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}

	server := &http.Server{Handler: http.HandlerFunc(r.serve), ReadHeaderTimeout: time.Minute}
	r.server = server
	go func() { _ = server.Serve(listener) }()
}

// Answer lets a handler answer all requests. nil restores the ordinary answers.
func (r *RegistryServer) Answer(handler http.HandlerFunc) { r.answer.Store(&handler) }

// Requests returns the number of requests so far.
func (r *RegistryServer) Requests() int { return int(r.requests.Load()) }

func (r *RegistryServer) serve(w http.ResponseWriter, request *http.Request) {
	r.requests.Add(1)
	switch handler := *r.answer.Load(); {
	case handler != nil:
		handler(w, request)
	case request.URL.Query().Has("normalize") && strings.HasSuffix(request.URL.Path, "/versions"):
		r.registerWithGUID(w, request)
	default:
		r.Store.Handler().ServeHTTP(w, request)
	}
}

// registerWithGUID answers a registration like a look-up. Python's client needs the GUID for a header, and
// srfake gives only the id.
func (r *RegistryServer) registerWithGUID(w http.ResponseWriter, request *http.Request) {
	schema, _ := io.ReadAll(request.Body)
	post := func(w http.ResponseWriter, path string) {
		r.Store.Handler().ServeHTTP(w, httptest.NewRequestWithContext(request.Context(), request.Method, path, bytes.NewReader(schema)))
	}

	post(httptest.NewRecorder(), request.URL.EscapedPath())
	post(w, strings.TrimSuffix(request.URL.EscapedPath(), "/versions"))
}
