package consolecmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/security/access"
)

// relayTimeout limits each step before a request: connecting, the handshake, and reading its header.
const relayTimeout = 10 * time.Second

// relayConsole serves the console of one node at a local address until ctx ends. The browser needs
// neither a way to the node nor its CA. show gets the address that signs in.
func relayConsole(ctx context.Context, c *cli.App, cl *client.Client, listen string, show func(address string) error) error {
	host, _, err := net.SplitHostPort(client.Local(listen))
	if err != nil || !isLoopback(host) {
		return &api.Error{
			Message: "--listen " + listen + ": the console is relayed without TLS, so only to this machine (use 127.0.0.1:PORT, or :PORT in a container)",
			Code:    api.CodeUsage, Hint: "see mqbctl help console",
		}
	}

	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", listen)
	if err != nil {
		return fmt.Errorf("relay the console: %w", err)
	}
	defer listener.Close()

	signIn, nodeAddress, err := fetchSignIn(ctx, cl)
	if err != nil {
		return err
	}

	relay, err := newRelay(url.URL{Scheme: signIn.Scheme, Host: signIn.Host}, nodeAddress, c.Access.CAFile)
	if err != nil {
		return err
	}

	_, port, _ := net.SplitHostPort(listener.Addr().String())
	signIn.Scheme, signIn.Host = "http", net.JoinHostPort(host, port)
	if err := show(signIn.String()); err != nil {
		return err
	}

	fmt.Fprintln(c.Err, "The console stays open until you press Ctrl-C.")

	server := &http.Server{Handler: requireLoopbackHost(relay), ReadHeaderTimeout: relayTimeout}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("relay the console: %w", err)
	}

	return nil
}

// fetchSignIn returns an address that signs in, and the IP address and port of the node that made it.
// The name of a service may lead to any node, but only this one knows the code.
func fetchSignIn(ctx context.Context, cl *client.Client) (signIn *url.URL, nodeAddress string, err error) {
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { nodeAddress = info.Conn.RemoteAddr().String() }}
	address, err := cl.ConsoleURL(httptrace.WithClientTrace(ctx, trace))
	if err != nil {
		return nil, "", err
	}

	signIn, err = url.Parse(address)

	return signIn, nodeAddress, err
}

// newRelay passes requests on to the server at nodeAddress. Every user of this machine can reach the
// relay, so it adds no token and no certificate: the browser has to sign in.
func newRelay(server url.URL, nodeAddress, caFile string) (http.Handler, error) {
	tlsConfig, err := client.Access{CAFile: caFile}.TLS()
	if err != nil {
		return nil, err
	}

	transport := httpclient.NewTransport(httpclient.Node, access.Dialer{})
	transport.TLSClientConfig, transport.TLSHandshakeTimeout = tlsConfig, relayTimeout
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{Timeout: relayTimeout}).DialContext(ctx, network, nodeAddress)
	}

	return &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&server)
			r.Out.Host = r.In.Host // the node compares it with the origin of a form
		},
		ModifyResponse: allowPlainCookies,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, fmt.Sprintf("the node does not answer: %v (if it is gone, open the console again)", err), http.StatusBadGateway)
		},
	}, nil
}

// allowPlainCookies removes the attribute Secure. Without TLS, some browsers ignore such cookies even on loopback.
func allowPlainCookies(response *http.Response) error {
	cookies := response.Cookies()
	response.Header.Del("Set-Cookie")
	for _, cookie := range cookies { // #nosec G124 -- see requireLoopbackHost
		cookie.Secure = false
		response.Header.Add("Set-Cookie", cookie.String())
	}

	return nil
}

// requireLoopbackHost keeps browsers from sending a session over the network in clear text. It checks the
// address that the browser has used, because a container's published port hides where a request comes from.
func requireLoopbackHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isLoopback((&url.URL{Host: r.Host}).Hostname()) {
			http.Error(w, "forbidden: this console has no TLS (open it at 127.0.0.1, or use a tunnel)", http.StatusForbidden)
			return
		}

		next.ServeHTTP(w, r)
	})
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}
