package client_test

import (
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/security/auth"
)

func tokenFile(t *testing.T, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}

	if err := os.Chmod(path, mode); err != nil { // whatever the umask is
		t.Fatal(err)
	}

	return path
}

const token = "s3cret-of-the-test"

// Hazard: anybody on the network can read a token that is sent in plain text.
func TestTokenIsNotSentInPlainText(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("a server without the token was asked for %s", r.URL)
	}))
	t.Cleanup(s.Close)

	access := client.Access{TokenFile: tokenFile(t, token, 0o600)}
	c, err := client.New(s.URL, access)
	if err != nil {
		t.Fatal(err)
	}

	_, err = c.Nodes(t.Context())
	var e *api.Error
	if !errors.As(err, &e) || e.ExitCode() != 5 || !strings.Contains(e.Error(), "does not know the token") || strings.Contains(e.Error(), token) {
		t.Errorf("got %v", err)
	}

	if resp, err := access.Peer()(t.Context(), strings.TrimPrefix(s.URL, "http://"), "/v1/events"); err == nil {
		_ = resp.Body.Close()
		t.Error("a peer without the token was asked")
	}
}

func TestTokenGoesToTheServerAndNowhereElse(t *testing.T) {
	t.Parallel()
	elsewhere := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("redirected with %q", r.Header.Get("Authorization"))
	}))
	t.Cleanup(elsewhere.Close)
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "Bearer "+token {
			t.Errorf("got %q", got)
		}

		http.Redirect(w, r, elsewhere.URL, http.StatusFound)
	}))
	t.Cleanup(s.Close)
	ca := tokenFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})), 0o600)
	c, err := client.New(s.URL, client.Access{CAFile: ca, TokenFile: tokenFile(t, token+"\n", 0o600)})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(c.Close)
	_, err = c.Nodes(t.Context())
	if err == nil || !strings.Contains(err.Error(), "302") {
		t.Errorf("a redirect: %v", err)
	}
}

func TestTheUsersTokenIsForThisMachineOnly(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", dir)
	if got := (client.Access{}).WithUserToken(""); got.TokenFile != "" {
		t.Errorf("a token that is not there: %s", got.TokenFile)
	}

	path, err := auth.CreateUserFile()
	if err != nil {
		t.Fatal(err)
	}

	for server, want := range map[string]string{
		"": path, "127.0.0.1:7071": path, "localhost:7071": path, "http://127.0.0.1:7071": path, "[::1]:7071": path, "https://localhost:7071": path,
		"n1:7070": "", "https://mqb.example:7070": "", "192.0.2.1:7070": "",
	} {
		if got := (client.Access{}).WithUserToken(server); got.TokenFile != want {
			t.Errorf("%q: %s", server, got.TokenFile)
		}
	}

	if got := (client.Access{TokenFile: "own"}).WithUserToken(""); got.TokenFile != "own" {
		t.Errorf("a file that was named: %s", got.TokenFile)
	}
}

func TestLocalAddressOfAListener(t *testing.T) {
	t.Parallel()
	for listen, want := range map[string]string{
		"": "", "127.0.0.1:7070": "127.0.0.1:7070", "n1:7070": "n1:7070",
		"0.0.0.0:7070": "127.0.0.1:7070", ":7070": "127.0.0.1:7070", "[::]:7070": "[::1]:7070",
	} {
		if got := client.Local(listen); got != want {
			t.Errorf("%q: %q", listen, got)
		}
	}
}
