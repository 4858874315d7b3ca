package harness

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	dial "github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/internal/testkit"
)

// The versions of versitygw that tests use. In the older one, conditional writes have a race: it
// checks the condition at the start of a PUT and writes at the end.
const (
	S3Version      = "1.8.0"
	RacyS3Version  = "1.7.0"
	s3AccessKey    = "mqb-test"
	s3SecretKey    = "secret/of+the-tests"
	versitygwBuild = "github.com/versity/versitygw/cmd/versitygw"
)

// S3Server is a versitygw, an S3 server that stores files. It keeps its port and data over a
// restart. Safe for concurrent use.
type S3Server struct {
	// Endpoint is http://host:port.
	Endpoint string
	// DataDir has a directory for each bucket.
	DataDir string

	spec    Spec
	buckets atomic.Int64
	mu      sync.Mutex
	proc    *Process
}

var sharedS3 struct {
	once   sync.Once
	server *S3Server
	err    error
}

// S3 returns the server that all tests of this binary share. Each test uses its own bucket (see
// NewBucket). A test that stops, kills or freezes a server must use StartS3. Main stops the
// shared server.
func S3(t testing.TB) *S3Server {
	t.Helper()
	s := &sharedS3
	s.once.Do(func() {
		dir, err := os.MkdirTemp("", "mqb-s3-")
		if err != nil {
			s.err = err
			return
		}

		s.server, s.err = newS3(dir, S3Version)
		AtEnd(func() {
			if s.err == nil {
				s.server.Process().Kill()
			}

			_ = os.RemoveAll(dir)
		})
	})
	if s.err != nil {
		t.Fatalf("harness: s3: %v", s.err)
	}

	return s.server
}

// StartS3 starts an S3 server with this version of versitygw. It ends with the test.
func StartS3(t testing.TB, version string) *S3Server {
	t.Helper()
	return startS3(t, version)
}

func startS3(t testing.TB, version string, options ...string) *S3Server {
	t.Helper()
	s, err := newS3(t.TempDir(), version, options...)
	if err != nil {
		t.Fatalf("harness: s3: %v", err)
	}

	t.Cleanup(func() {
		s.Process().Kill()
		if t.Failed() {
			t.Logf("last output of versitygw:\n%s", s.Process().Log())
		}
	})
	return s
}

func newS3(dir, version string, options ...string) (*S3Server, error) {
	if !hasServers {
		return nil, errNoServers
	}

	bin, err := cachedDir("versitygw-"+version, func(dir string) error { return buildVersitygw(dir, version) })
	if err != nil {
		return nil, err
	}

	port, err := testkit.ReservePort()
	if err != nil {
		return nil, err
	}

	data := filepath.Join(dir, "data")
	if err := os.Mkdir(data, 0o755); err != nil {
		return nil, err
	}

	addr := fmt.Sprintf("127.0.0.1:%d", port)
	s := &S3Server{Endpoint: "http://" + addr, DataDir: data}
	s.spec = Spec{
		Name: "versitygw",
		Path: filepath.Join(bin, "versitygw"),
		Args: slices.Concat([]string{"--port", addr, "--quiet", "--health", "/health", "posix"}, options, []string{data}),
		Env:  []string{"ROOT_ACCESS_KEY=" + s3AccessKey, "ROOT_SECRET_KEY=" + s3SecretKey},
		Dir:  dir,
		Ready: func(ctx context.Context) error {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.Endpoint+"/health", nil)
			if err != nil {
				return err
			}

			resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
			if err != nil {
				return err
			}

			_ = resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return errors.New(resp.Status)
			}

			return nil
		},
	}
	s.proc, err = startProcess(context.Background(), s.spec)
	return s, err
}

// buildVersitygw builds versitygw from the module that pins its version.
func buildVersitygw(dir, version string) error {
	module, err := serverModule("versitygw")
	if err != nil {
		return err
	}

	args := []string{"-o", filepath.Join(dir, "versitygw")}
	if version != S3Version {
		args = append(args, "-modfile=v"+version+".mod")
	}

	return goBuild(module, append(args, versitygwBuild)...)
}

// serverModule returns the directory test/servers/name.
func serverModule(name string) (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/mqbridge/mqb").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}

	return filepath.Join(strings.TrimSpace(string(out)), "test", "servers", name), nil
}

// Process returns the current process of the server.
func (s *S3Server) Process() *Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc
}

// Restart stops the server if it runs, and starts it again with its data.
func (s *S3Server) Restart(t testing.TB) {
	t.Helper()
	s.Process().Stop()
	p, err := startProcess(t.Context(), s.spec)
	if err != nil {
		t.Fatalf("harness: restart: %v", err)
	}

	s.mu.Lock()
	s.proc = p
	s.mu.Unlock()
}

// NewBucket creates an empty bucket and returns its name.
func (s *S3Server) NewBucket(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("bucket-%d", s.buckets.Add(1))
	if _, err := s.Client(t, name).API.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name}); err != nil {
		t.Fatalf("harness: create bucket: %v", err)
	}

	return name
}

// URL returns the s3:// URL of a bucket or of bucket/prefix, with credentials.
func (s *S3Server) URL(path string) string { return S3URL(s.Endpoint, path) }

// S3URL is URL with another endpoint, for example that of a proxy.
func S3URL(endpoint, path string) string {
	return "s3://" + s3AccessKey + ":" + url.QueryEscape(s3SecretKey) + "@" + path + "?region=us-east-1&endpoint=" + url.QueryEscape(endpoint)
}

// Client returns a client that is closed after the test.
func (s *S3Server) Client(t testing.TB, path string) *dial.Client {
	t.Helper()
	cfg, err := dial.Parse(s.URL(path))
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	c, err := cfg.Open(t.Context())
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	t.Cleanup(c.Close)
	return c
}
