package harness

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"
	"google.golang.org/protobuf/proto"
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
	case request.URL.Query().Get("format") == "serialized":
		r.serveDescriptor(w, request)
	default:
		r.Store.Handler().ServeHTTP(w, request)
	}
}

// serveDescriptor answers with a descriptor in place of Protobuf text. Python's client asks for that, and
// srfake can't do it.
func (r *RegistryServer) serveDescriptor(w http.ResponseWriter, request *http.Request) {
	ordinary := httptest.NewRecorder()
	r.Store.Handler().ServeHTTP(ordinary, request)

	var answer map[string]any
	_ = json.Unmarshal(ordinary.Body.Bytes(), &answer)
	if text, ok := answer["schema"].(string); ok {
		if descriptor, err := parseProto(text); err == nil {
			answer["schema"] = base64.StdEncoding.EncodeToString(descriptor)
		}
	}

	w.WriteHeader(ordinary.Code)
	_ = json.NewEncoder(w).Encode(answer)
}

func parseProto(text string) ([]byte, error) {
	problems := reporter.NewHandler(nil)
	tree, err := parser.Parse("default", strings.NewReader(text), problems)
	if err != nil {
		return nil, err
	}

	parsed, err := parser.ResultFromAST(tree, true, problems)
	if err != nil {
		return nil, err
	}

	return proto.Marshal(parsed.FileDescriptorProto())
}
