package httpclient

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"golang.org/x/net/http/httpproxy"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/security/access"
)

// proxies returns the proxy of a URL. It is nil until UseProxy. Like the variables, it belongs to the process.
var proxies atomic.Pointer[func(*url.URL) (*url.URL, error)]

// UseProxy makes the clients that are created afterwards use HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
func UseProxy() error {
	config := httpproxy.FromEnvironment()
	for scheme, value := range map[string]string{"http": config.HTTPProxy, "https": config.HTTPSProxy} {
		// The library ignores a malformed value, or takes a part of its password for the host.
		if value != "" && !isProxyURL(value) {
			return fmt.Errorf("%s is not the URL of a proxy (write http://USER:PASSWORD@HOST:PORT or https://…, and percent-encode the password)", variable(scheme))
		}
	}

	find := config.ProxyFunc()
	proxies.Store(&find)
	return nil
}

func variable(scheme string) string { return strings.ToUpper(scheme) + "_PROXY" }

func isProxyURL(text string) bool {
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}

	proxy, err := url.Parse(text)
	return err == nil && (proxy.Scheme == "http" || proxy.Scheme == "https") && proxy.Hostname() != "" &&
		strings.Trim(proxy.Path, "/")+proxy.RawQuery+proxy.Fragment == ""
}

// proxyOf returns nil for a direct connection. A link-local address means another machine at the proxy,
// where it might hand out the proxy's own credentials.
func proxyOf(target *url.URL) (*url.URL, error) {
	find := proxies.Load()
	if find == nil || access.IsLinkLocal(target.Hostname()) {
		return nil, nil
	}

	return (*find)(target)
}

func proxyOfRequest(request *http.Request) (*url.URL, error) { return proxyOf(request.URL) }

// viaProxy separates the scheme and the host in a disguised address. No URL has a host with a space.
const viaProxy = " via proxy to "

// disguisedProxy returns a proxy whose address names the destination. net/http gives its dialer only that
// address. So the dialer can check the destination once per connection, and a route that names the proxy as
// its server gets no exemption from the rules.
func disguisedProxy(request *http.Request) (*url.URL, error) {
	target := request.URL
	proxy, err := proxyOf(target)
	if proxy == nil {
		return nil, err
	}

	// Without a tunnel, the proxy would connect to the host in this header.
	if target.Scheme == "http" && request.Host != "" && !IsSameOrigin(target, &url.URL{Scheme: "http", Host: request.Host}) {
		return nil, fault.Permanent(errors.New("a proxy can't pass on a Host header that differs from the URL"), "use https://, or add the server to NO_PROXY")
	}

	host, port, err := net.SplitHostPort(address(target))
	return &url.URL{Scheme: "http", User: proxy.User, Host: net.JoinHostPort(target.Scheme+viaProxy+host, port)}, err
}

// proxyDialer applies the access rules to the destination, never to the proxy.
type proxyDialer struct{ access.Dialer }

func (d proxyDialer) dialForTransport(ctx context.Context, _, hostPort string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}

	scheme, host, isDisguised := strings.Cut(host, viaProxy)
	if !isDisguised {
		return d.dialDirectly(ctx, hostPort, "https", "http")
	}

	conn, _, err := d.dialFirstHop(ctx, &url.URL{Scheme: scheme, Host: net.JoinHostPort(host, port)})
	return conn, err
}

// dialDirectly names the flag in its error, if that would select a proxy for one of the schemes.
func (d proxyDialer) dialDirectly(ctx context.Context, hostPort string, schemes ...string) (net.Conn, error) {
	conn, err := d.DialContext(ctx, "tcp", hostPort)
	if err == nil || proxies.Load() != nil || access.IsDenied(err) || errors.Is(err, context.Canceled) {
		return conn, err
	}

	for _, scheme := range schemes {
		if proxy, _ := httpproxy.FromEnvironment().ProxyFunc()(&url.URL{Scheme: scheme, Host: hostPort}); proxy != nil {
			return nil, &fault.Error{Class: fault.ClassConnection, Err: err, Hint: variable(scheme) + " is set: add --use-proxy to connect through it"}
		}
	}

	return nil, err
}

// dialFirstHop connects to the proxy of a target and returns it, or else connects to the target.
func (d proxyDialer) dialFirstHop(ctx context.Context, target *url.URL) (conn net.Conn, proxy *url.URL, err error) {
	if proxy, err = proxyOf(target); err != nil {
		return nil, nil, err
	}

	if proxy == nil {
		conn, err = d.dialDirectly(ctx, address(target), target.Scheme)
		return conn, nil, err
	}

	if err := d.Rules.CheckProxied(ctx, d.Resolver, address(target)); err != nil {
		return nil, nil, err
	}

	// The TLS settings of a route are for its server, so the proxy gets those of the system.
	dial := d.Dialer.Dialer.DialContext
	if proxy.Scheme == "https" {
		dial = (&tls.Dialer{NetDialer: &d.Dialer.Dialer}).DialContext
	}

	if conn, err = dial(ctx, "tcp", address(proxy)); err != nil {
		return nil, nil, &fault.Error{Class: fault.ClassConnection, Err: err, Hint: "check the proxy in " + variable(target.Scheme)}
	}

	return conn, proxy, nil
}

// Dial connects to host:port, through a tunnel if the scheme (http or https) has a proxy. It is for
// protocols that keep their connection, such as gRPC and WebSocket. The caller adds TLS.
func Dial(ctx context.Context, dialer access.Dialer, scheme, hostPort string) (net.Conn, error) {
	conn, proxy, err := proxyDialer{dialer}.dialFirstHop(ctx, &url.URL{Scheme: scheme, Host: hostPort})
	if proxy == nil {
		return conn, err
	}

	ctx, cancel := context.WithTimeout(ctx, cmp.Or(dialer.Timeout, defaultConnectTimeout))
	defer cancel()

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	err = openTunnel(ctx, conn, proxy, hostPort)
	if !stop() {
		err = ctx.Err()
	}

	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("open a tunnel: %w", err)
	}

	return conn, nil
}

func openTunnel(ctx context.Context, conn net.Conn, proxy *url.URL, hostPort string) error {
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: hostPort}, Host: hostPort, Header: http.Header{}}
	if proxy.User != nil {
		password, _ := proxy.User.Password()
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(proxy.User.Username()+":"+password)))
	}

	if err := request.Write(conn); err != nil {
		return err
	}

	response, err := http.ReadResponse(bufio.NewReader(byteReader{io.LimitReader(conn, maxResponseHeader)}), request) //nolint:bodyclose // the body is the tunnel
	if err != nil {
		return err
	}

	return checkTunnel(ctx, proxy, request, response)
}

// byteReader keeps a buffer from reading ahead, since a gRPC server speaks first.
type byteReader struct{ io.Reader }

func (r byteReader) Read(buffer []byte) (int, error) { return r.Reader.Read(buffer[:1]) }

// checkTunnel explains an answer to CONNECT that is not a success.
func checkTunnel(_ context.Context, _ *url.URL, request *http.Request, response *http.Response) error {
	hint := "allow the server at the proxy, or add it to NO_PROXY"
	switch response.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusProxyAuthRequired:
		hint = "check the user and the password in the URL of the proxy"
	}

	return &fault.Error{Class: fault.ClassConnection, Err: fmt.Errorf("the proxy answers %d for %s", response.StatusCode, request.Host), Hint: hint}
}
