package api_test

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/security/auth"
)

const (
	adminToken   = "admin-correct-horse"
	operateToken = "operate-battery-staple"
	readToken    = "read-by-prometheus"
)

func withTokens(t *testing.T, log io.Writer) func(*api.Config) {
	t.Helper()
	tokens, err := auth.ParseTokens([]byte(adminToken + "\noperate oncall " + operateToken + "\nread prometheus " + readToken))
	if err != nil {
		t.Fatal(err)
	}

	return func(c *api.Config) {
		c.Tokens = func() []*auth.Token { return tokens }
		c.Metrics = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		c.Leave = func(context.Context) error { return nil }
		c.Backup = func(context.Context, io.Writer) error { return nil }
		c.Log = slog.New(slog.NewTextHandler(log, nil))
	}
}

func (f *fixture) ask(t *testing.T, call, authorization string) (int, api.Error) {
	t.Helper()
	method, path, _ := strings.Cut(call, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, f.url+path, nil)
	if err != nil {
		t.Fatal(err)
	}

	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}

	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	var e api.Error
	_ = json.NewDecoder(resp.Body).Decode(&e)
	if resp.StatusCode == http.StatusUnauthorized && resp.Header.Get("WWW-Authenticate") != "Bearer" {
		t.Errorf("%s: 401 without a challenge", path)
	}

	return resp.StatusCode, e
}

// Hazard: a new path is served without authentication.
func TestOnlyWhoShowsTheTokenIsAnswered(t *testing.T) {
	t.Parallel()
	f := newFixture(t, withTokens(t, io.Discard))

	for _, call := range []string{"GET /v1/version", "GET /v1/nodes", "POST /v1/leave", "POST /v1/apply", "DELETE /v1/routes/x",
		"GET /v1/events", "GET /v1/backup", "GET /v1/doctor", "GET /metrics", "GET /nowhere", "GET /healthz/../v1/nodes"} {
		for _, wrong := range []string{"", "Bearer", "Bearer ", "Bearer wrong", "Bearer " + adminToken + "2", "Basic " + adminToken, adminToken} {
			code, e := f.ask(t, call, wrong)
			if code != http.StatusUnauthorized || e.Code != api.CodeUnknownClient || e.Hint == "" || e.ExitCode() != 5 || strings.Contains(e.Error(), adminToken) {
				t.Errorf("%s with %q: %d %+v", call, wrong, code, e)
			}
		}
	}

	for _, path := range []string{"/healthz", "/readyz"} {
		if code, _ := f.ask(t, "GET "+path, ""); code != http.StatusOK {
			t.Errorf("%s: %d", path, code)
		}
	}
}

// Hazard: the token for scraping /metrics can also fetch backups with passwords and apply
// routes.
func TestRolesLimitWhatATokenMayDo(t *testing.T) {
	t.Parallel()
	var log syncBuffer
	f := newFixture(t, withTokens(t, &log))

	for call, need := range map[string]int{
		"GET /metrics": 1, "GET /v1/nodes": 1, "GET /v1/routes": 1, "HEAD /v1/leases": 1,
		"POST /v1/leave": 2, "POST /v1/nodes/n1/drain": 2, "POST /v1/routes/r/pause": 2, "POST /v1/routes/r/checkpoints/reset": 2,
		"GET /v1/backup": 3, "POST /v1/apply": 3, "POST /v1/validate": 3, "POST /v1/explain": 3, "DELETE /v1/routes/r": 3,
		"GET /v1/routes/r/versions": 1, "GET /v1/routes/r/leftovers": 1, "POST /v1/routes/r/rollback": 3, "POST /v1/routes/r/purge": 3,
		"GET /v1/routes/r/groups": 1, "GET /v1/routes/r/verify": 2, "POST /v1/routes/r/groups/hand-over": 2,
		"GET /v1/routes/r/steps": 1, "GET /v1/routes/r/sync": 1, "POST /v1/routes/r/preview": 2, "GET /v1/routes/r/preview/local": 3,
		"DELETE /v1/nodes/n1": 3, "POST /v1/routes/r/checkpoints/adopt": 3,
	} {
		for i, token := range []string{readToken, operateToken, adminToken} {
			code, _ := f.ask(t, call, "bearer "+token)
			if forbidden := code == http.StatusForbidden; forbidden != (i+1 < need) || code == http.StatusUnauthorized {
				t.Errorf("%s with %s: %d", call, token, code)
			}
		}
	}

	audit := log.String()
	for _, want := range []string{
		`msg="audit: refused" address=127.0.0.1:`, `action="GET /v1/backup" reason="prometheus-`, "has the role read, but this needs admin",
		`msg="audit: done" client=oncall-`, `action="POST /v1/nodes/n1/drain" status=`, `action="GET /v1/backup" status=200`,
	} {
		if !strings.Contains(audit, want) {
			t.Errorf("the audit has no %s", want)
		}
	}

	for _, secret := range []string{readToken, operateToken, adminToken} {
		if strings.Contains(audit, secret) {
			t.Errorf("the audit shows a token:\n%s", audit)
		}
	}
}

type syncBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func TestCertificatesAloneLetNobodyInWithoutTLS(t *testing.T) {
	t.Parallel()
	f := newFixture(t, func(c *api.Config) { c.ClientCertificates = true })
	if _, err := f.Nodes(t.Context()); code(err) != api.CodeUnknownClient {
		t.Errorf("got %v", err)
	}
}
