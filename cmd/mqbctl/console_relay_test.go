package main

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTheRelayedConsoleNeedsASignIn(t *testing.T) {
	t.Parallel()
	id, token := harness.NewAuthority(t).Issue(t, "n1"), filepath.Join(t.TempDir(), "token")
	if err := auth.CreateFile(token); err != nil {
		t.Fatal(err)
	}

	for name, test := range map[string]struct {
		access client.Access
		flags  []string
	}{
		"certificate":       {client.Access{CAFile: id.CA, CertFile: id.Cert, KeyFile: id.Key}, []string{"--ca", id.CA, "--cert", id.Cert, "--key", id.Key}},
		"token":             {client.Access{CAFile: id.CA, CertFile: id.Cert, KeyFile: id.Key, TokenFile: token}, []string{"--ca", id.CA, "--token-file", token}},
		"token without TLS": {client.Access{TokenFile: token}, []string{"--token-file", token}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, err := host.Start(t.Context(), host.Config{
				Registry: builtin.Registry(), DataDir: t.TempDir(), Name: "n1", Listen: "127.0.0.1:0", Access: test.access, Log: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatal(err)
			}

			closeNode := sync.OnceFunc(func() { _ = node.Close() })
			t.Cleanup(closeNode)

			base, code := startRelay(t, append(test.flags, "--server", node.Address()))
			expectAnswer(t, http.StatusUnauthorized, http.MethodGet, base+"/cluster", nil)
			expectAnswer(t, http.StatusUnauthorized, http.MethodGet, base+"/v1/backup", nil)
			expectAnswer(t, http.StatusForbidden, http.MethodGet, base+"/login", func(r *http.Request) { r.Host = "192.0.2.1:7080" })

			cookies := expectAnswer(t, http.StatusSeeOther, http.MethodPost, base+"/login", func(r *http.Request) {
				r.Header.Set("Origin", base)
				r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
				r.Body = io.NopCloser(strings.NewReader(url.Values{"secret": {code}}.Encode()))
			})
			if len(cookies) != 1 || cookies[0].Secure || !cookies[0].HttpOnly || cookies[0].SameSite != http.SameSiteLaxMode {
				t.Fatalf("cookies: %v", cookies)
			}

			expectAnswer(t, http.StatusOK, http.MethodGet, base+"/cluster", func(r *http.Request) { r.AddCookie(cookies[0]) })

			closeNode()
			expectAnswer(t, http.StatusBadGateway, http.MethodGet, base+"/cluster", nil)
		})
	}
}

// startRelay returns the parts of the printed address. The command must end without an error when it is interrupted.
func startRelay(t *testing.T, flags []string) (base, code string) {
	t.Helper()
	ctx, interrupt := context.WithCancel(context.Background())
	reader, writer := io.Pipe()
	exitCode := make(chan int, 1)
	go func() {
		exitCode <- execute(ctx, append(flags, "console", "--listen", "127.0.0.1:0"), nil, writer, t.Output())
		_ = writer.Close()
	}()
	t.Cleanup(func() {
		interrupt()
		if got := <-exitCode; got != 0 {
			t.Errorf("exit code %d", got)
		}
	})

	line, err := bufio.NewReader(reader).ReadString('\n')
	base, code, found := strings.Cut(strings.TrimSpace(line), "/login#")
	if !found || !strings.HasPrefix(base, "http://127.0.0.1:") {
		t.Fatalf("the address is %q: %v", line, err)
	}

	return base, code
}

// expectAnswer sends a request, which edit may change first, and returns the cookies of the answer.
func expectAnswer(t *testing.T, status int, method, address string, edit func(*http.Request)) []*http.Cookie {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, address, nil)
	if err != nil {
		t.Fatal(err)
	}

	if edit != nil {
		edit(request)
	}

	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	if response.StatusCode != status {
		text, _ := io.ReadAll(response.Body)
		t.Errorf("%s %s: got %s, want %d\n%s", method, address, response.Status, status, text)
	}

	return response.Cookies()
}

func TestTheConsoleIsRelayedOnlyToThisMachine(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	for _, listen := range []string{"192.0.2.1:7080", "7080"} {
		if r := n.runCtl(t, "", "console", "--listen", listen); r.code != 2 || !strings.Contains(r.err, "use 127.0.0.1:PORT") {
			t.Errorf("%s: %+v", listen, r)
		}
	}
}
