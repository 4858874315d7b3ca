package outsider

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"go/build"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/test/harness"
)

const validToken, wrongToken = "hunter2-valid", "hunter2-wrong"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// server needs TLS with a client certificate. It quotes a wrong token in its answer.
type server struct {
	address string

	mu          sync.Mutex
	connections int
	lines       []string
}

func startServer(t *testing.T, id *harness.Identity) *server {
	t.Helper()
	settings, err := (&connectors.TLS{CAFile: id.CA, CertFile: id.Bundle}).Server(nil)
	must(t, err)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", settings)
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })

	s := &server{address: listener.Addr().String()}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			go s.serve(conn.(*tls.Conn))
		}
	}()

	return s
}

func (s *server) serve(conn *tls.Conn) {
	defer conn.Close()
	s.mu.Lock()
	s.connections++
	s.mu.Unlock()

	lines := bufio.NewScanner(conn)
	if lines.Scan(); lines.Text() != validToken {
		fmt.Fprintln(conn, "unknown token", lines.Text())
		return
	}

	for fmt.Fprintln(conn, "ok"); lines.Scan(); fmt.Fprintln(conn, "ok") {
		s.mu.Lock()
		s.lines = append(s.lines, lines.Text())
		s.mu.Unlock()
	}
}

func (s *server) received() (connections int, lines []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.connections, slices.Clone(s.lines)
}

// trial is a node that has the output, and a server for it.
type trial struct {
	t      *testing.T
	dir    string
	client *harness.Identity
	server *server
	node   *host.Node
	log    *os.File
}

// newTrial starts a node that may connect to the server, or else only to another one.
func newTrial(t *testing.T, mayConnect bool) *trial {
	t.Helper()
	t.Parallel()
	authority := harness.NewAuthority(t)
	serverID := authority.Issue(t, "server")
	r := &trial{t: t, dir: t.TempDir(), client: authority.Issue(t, "client"), server: startServer(t, serverID)}
	allowed := r.server
	if !mayConnect {
		allowed = startServer(t, serverID)
	}

	var err error
	r.log, err = os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	t.Cleanup(func() { _ = r.log.Close() })

	r.node, err = host.Start(t.Context(), host.Config{
		Registry: connectors.NewRegistry([]connectors.Type{file.Type(), Type()}, nil),
		DataDir:  t.TempDir(),
		Limits:   &host.Limits{FileRoots: []string{r.dir, filepath.Dir(authority.CA)}, Egress: []string{allowed.address}},
		Log:      slog.New(slog.NewJSONHandler(r.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	must(t, err)
	t.Cleanup(func() { must(t, r.node.Stop(context.Background())) })
	return r
}

func (r *trial) write(name, text string) string {
	path := filepath.Join(r.dir, name)
	must(r.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// run sends two lines, and returns why the route was refused or has stopped.
func (r *trial) run(name, address, login string) error {
	routes := fmt.Sprintf(`
routes:
  %s:
    exit_on_empty: true
    input:
      file: {path: %q, format: raw}
    output:
      lines: {address: %q, %s, tls: {ca_file: %q, cert_file: %q}}
`, name, r.write(name, "a\nb\n"), address, login, r.client.CA, r.client.Bundle)

	ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Minute)
	defer cancel()
	results, err := r.node.Apply(ctx, []byte(routes), catalog.ApplyOptions{})
	if err != nil {
		return err
	}

	if results[0].Err != nil {
		return results[0].Err
	}

	return r.node.Wait(ctx, name)
}

func TestTheOutputImportsNoInternalPackage(t *testing.T) {
	t.Parallel()
	pkg, err := build.ImportDir("../../examples/lines", 0)
	must(t, err)
	if len(pkg.Imports) == 0 || slices.ContainsFunc(pkg.Imports, func(path string) bool { return strings.Contains(path, "/internal") }) {
		t.Errorf("it imports %v", pkg.Imports)
	}
}

func TestTheOutputConnectsWithTLSAndItsSecretStaysMasked(t *testing.T) {
	r := newTrial(t, true)
	must(t, r.run("inline", r.server.address, "login: "+validToken))
	must(t, r.run("filed", r.server.address, "login_file: "+r.write("valid", validToken+"\n")))
	if _, lines := r.server.received(); !slices.Equal(lines, []string{"a", "b", "a", "b"}) {
		t.Errorf("the server got %q", lines)
	}

	for name, login := range map[string]string{"wrong": "login: " + wrongToken, "wrong-file": "login_file: " + r.write("token", wrongToken)} {
		if err := r.run(name, r.server.address, login); err == nil || !strings.Contains(err.Error(), "unknown token ***") {
			t.Errorf("the status of %s: %v", name, err)
		}
	}

	entry, err := r.node.Catalog().Get(t.Context(), "inline")
	must(t, err)
	spec, _, err := r.node.Catalog().Describe("inline", entry.Route.Spec)
	must(t, err)
	if shown := spec.Masked(); !strings.Contains(shown, `login: "***"`) {
		t.Errorf("the route is shown as\n%s", shown)
	}

	must(t, r.node.Stop(t.Context()))
	log, err := os.ReadFile(r.log.Name())
	must(t, err)
	if text := string(log); strings.Contains(text, "hunter2") || !strings.Contains(text, `"token":"***"`) || !strings.Contains(text, "unknown token ***") {
		t.Errorf("the log:\n%s", text)
	}
}

func TestTheOutputObeysTheLimitsOfTheNode(t *testing.T) {
	r := newTrial(t, false)
	const refusal = "routes may not connect to"
	err := r.run("address", r.server.address, "login: "+validToken)
	if !errors.As(err, new(*catalog.Invalid)) || !strings.Contains(err.Error(), refusal) {
		t.Errorf("a forbidden address: %v", err)
	}

	// Only the dialer learns the address of a name.
	name := strings.Replace(r.server.address, "127.0.0.1", "localhost", 1)
	err = r.run("name", name, "login: "+validToken)
	if !errors.As(err, new(*cluster.StoppedError)) || !strings.Contains(err.Error(), refusal) {
		t.Errorf("a name of a forbidden address: %v", err)
	}

	err = r.run("file", name, "login_file: "+filepath.Join(t.TempDir(), "token"))
	if !errors.As(err, new(*catalog.Invalid)) || !strings.Contains(err.Error(), "routes may only use files below") {
		t.Errorf("a forbidden file: %v", err)
	}

	if connections, _ := r.server.received(); connections > 0 {
		t.Errorf("the server had %d connections", connections)
	}
}
