package httpclient

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/testkit"
)

// testProxy answers plain requests itself, and leads each tunnel to one server.
type testProxy struct {
	address string
	mu      sync.Mutex
	seen    []string
}

// startProxy sets the variables, and leaves the flag off. The tests call their servers LOCALHOST, since
// Go uses no proxy for that name in small letters.
func startProxy(t *testing.T, tunnelEnd, password string) *testProxy {
	t.Helper()
	p := new(testProxy)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		p.seen = append(p.seen, r.Method+" "+r.Host)
		p.mu.Unlock()

		login := http.Request{Header: http.Header{"Authorization": r.Header["Proxy-Authorization"]}}
		switch _, given, _ := login.BasicAuth(); {
		case given != "hunter/2":
			w.WriteHeader(http.StatusProxyAuthRequired)
		case r.Method == http.MethodConnect:
			serveTunnel(w, tunnelEnd)
		case r.URL.Query().Has("to"):
			http.Redirect(w, r, r.URL.Query().Get("to"), http.StatusFound)
		}
	}))
	t.Cleanup(server.Close)
	t.Cleanup(func() { proxies.Store(nil) })

	p.address = server.Listener.Addr().String()
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"} {
		t.Setenv(strings.ToLower(name), "")
		t.Setenv(name, "http://user:"+url.QueryEscape(password)+"@"+p.address)
	}

	t.Setenv("NO_PROXY", "")
	return p
}

// serveTunnel greets in the same packet as its answer if there is no server.
func serveTunnel(w http.ResponseWriter, end string) {
	client, _, _ := http.NewResponseController(w).Hijack()
	defer client.Close()

	server, err := net.Dial("tcp", end)
	if err != nil {
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\nhello\n")
		return
	}
	defer server.Close()

	_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	go func() { _, _ = io.Copy(client, server) }()
	_, _ = io.Copy(server, client)
}

func (p *testProxy) expect(t *testing.T, want ...string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()

	if fmt.Sprint(p.seen) != fmt.Sprint(want) {
		t.Errorf("the proxy saw %q, want %q", p.seen, want)
	}

	p.seen = nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func closedAddress(t *testing.T) string {
	t.Helper()
	port, err := testkit.ReservePort()
	must(t, err)
	return fmt.Sprint("LOCALHOST:", port)
}

func dialerWithin(t *testing.T, egress ...string) access.Dialer {
	t.Helper()
	rules, err := access.New(access.Options{Egress: egress})
	must(t, err)
	return access.Dialer{Rules: rules}
}

// get follows redirects. host is the header Host, or "".
func get(ctx context.Context, transport *http.Transport, address, host string) error {
	defer transport.CloseIdleConnections()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}

	request.Host = host
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return err
	}

	return response.Body.Close()
}

func TestTheProxyIsUsedOnlyWithTheFlag(t *testing.T) {
	proxy, address := startProxy(t, "", "hunter/2"), closedAddress(t)
	for _, peer := range []Peer{Service, Cloud} {
		err := get(t.Context(), NewTransport(peer, dialerWithin(t)), "http://"+address, "")
		if text := fmt.Sprint(err); !strings.Contains(text, "_PROXY is set: add --use-proxy") || strings.Contains(text, "hunter") {
			t.Errorf("peer %d: %v", peer, err)
		}
	}

	proxy.expect(t)
	must(t, UseProxy())
	for _, peer := range []Peer{Service, Cloud, SignIn} {
		must(t, get(t.Context(), NewTransport(peer, dialerWithin(t)), "http://"+address, ""))
		proxy.expect(t, "GET "+address)
	}

	if err := get(t.Context(), NewTransport(Node, access.Dialer{}), "http://"+address, ""); err == nil {
		t.Error("a call to a node went through the proxy")
	}

	t.Setenv("NO_PROXY", "*")
	must(t, UseProxy())
	if err := get(t.Context(), NewTransport(Service, access.Dialer{}), "http://"+address, ""); err == nil || strings.Contains(err.Error(), "--use-proxy") {
		t.Errorf("with NO_PROXY: %v", err)
	}

	proxy.expect(t)
}

func TestTheRulesApplyToTheDestinationAndNotToTheProxy(t *testing.T) {
	proxy, allowed, other := startProxy(t, "", "hunter/2"), closedAddress(t), closedAddress(t)
	must(t, UseProxy())
	dialer := dialerWithin(t, allowed)

	must(t, get(t.Context(), NewTransport(Service, dialer), "http://"+allowed, ""))
	proxy.expect(t, "GET "+allowed)

	for _, address := range []string{"http://" + other, "https://" + other, "http://" + proxy.address, "http://" + allowed + "/?to=http://" + other} {
		if err := get(t.Context(), NewTransport(Service, dialer), address, ""); !access.IsDenied(err) {
			t.Errorf("%s: %v", address, err)
		}
	}

	if _, err := Dial(t.Context(), dialer, "https", other); !access.IsDenied(err) {
		t.Errorf("tunnel: %v", err)
	}

	if err := get(t.Context(), NewTransport(Service, dialer), "http://"+allowed, other); !strings.Contains(fmt.Sprint(err), "Host header") {
		t.Errorf("with another Host: %v", err)
	}

	proxy.expect(t, "GET "+allowed) // which redirects
}

func TestTLSRunsThroughATunnel(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()

	for password, want := range map[string]string{"hunter/2": "<nil>", "hunter3": "the proxy answers 407"} {
		proxy, address := startProxy(t, server.Listener.Addr().String(), password), closedAddress(t)
		must(t, UseProxy())
		client, err := New(Settings{Target: &url.URL{Scheme: "https", Host: address}, TLS: tlsconfig.Config{AcceptInvalidCerts: true}})
		must(t, err)

		for _, err := range []error{client.Check(t.Context()), get(t.Context(), client.Transport, "https://"+address, "")} {
			if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "hunter") {
				t.Errorf("got %v, want %s", err, want)
			}
		}

		proxy.expect(t, "CONNECT "+address, "CONNECT "+address)
	}
}

func TestATunnelKeepsWhatTheServerSaysFirst(t *testing.T) {
	startProxy(t, "", "hunter/2")
	must(t, UseProxy())

	conn, err := Dial(t.Context(), access.Dialer{}, "http", closedAddress(t))
	must(t, err)
	defer conn.Close()

	if greeting, err := bufio.NewReader(conn).ReadString('\n'); greeting != "hello\n" {
		t.Errorf("got %q, %v", greeting, err)
	}
}

// This test only asks for the choice, and connects nowhere.
func TestLinkLocalAddressesGetNoProxy(t *testing.T) {
	startProxy(t, "", "")
	must(t, UseProxy())
	for host, want := range map[string]bool{"169.254.0.1": false, "[fe80::1]": false, "[::ffff:169.254.0.1]": false, "192.0.2.1": true} {
		if proxy, err := proxyOf(&url.URL{Scheme: "http", Host: host}); (proxy != nil) != want || err != nil {
			t.Errorf("%s: %v, %v", host, proxy, err)
		}
	}
}

func TestAMalformedProxyIsRefusedWithoutItsPassword(t *testing.T) {
	startProxy(t, "", "")
	for _, value := range []string{"http://user:hunter/2@proxy", "http://hunter:2/x@proxy", "socks5://user:hunter2@proxy", "user:hunter%@proxy"} {
		t.Setenv("HTTPS_PROXY", value)
		if text := fmt.Sprint(UseProxy()); !strings.HasPrefix(text, "HTTPS_PROXY is not") || strings.Contains(text, "hunter") {
			t.Errorf("%s: %s", value, text)
		}
	}
}
