package httpclient

import (
	"context"
	"net"
	"net/http"

	"github.com/mqbridge/mqb/internal/security/access"
)

// Peer is the kind of server that a transport talks to. It decides when a proxy is used.
type Peer int

const (
	// Service is a server that a route names. It is reached through the proxy after UseProxy.
	Service Peer = iota
	// Cloud is a Service of AWS, Google or Azure. Without access rules it always gets the proxy,
	// as with the tools of these clouds.
	Cloud
	// SignIn issues the node's own cloud credentials. It always gets the proxy, and no access rules apply.
	SignIn
	// Node is a member of the cluster. It never gets the proxy, since its failure would then look like that of the proxy.
	Node
)

// NewTransport returns the transport of every HTTP client in mqb. The caller adds TLS and limits.
func NewTransport(peer Peer, dialer access.Dialer) *http.Transport {
	transport := &http.Transport{}
	Configure(transport, peer, dialer)
	return transport
}

// Configure is NewTransport for a transport that a library has made.
func Configure(transport *http.Transport, peer Peer, dialer access.Dialer) {
	transport.Proxy, transport.DialContext = nil, dialer.DialContext
	switch isOn := proxies.Load() != nil; {
	case peer == Node:
	case !isOn && (peer == SignIn || peer == Cloud && dialer.Rules == nil):
		transport.Proxy = http.ProxyFromEnvironment
	case peer == SignIn:
		transport.Proxy = proxyOfRequest
	default:
		transport.Proxy, transport.DialContext = disguisedProxy, proxyDialer{dialer}.dialForTransport
		transport.OnProxyConnectResponse = checkTunnel
	}
}

// NewTunnelTransport returns a transport to a Service that connects with Dial. Few proxies pass on an
// upgrade to WebSocket without a tunnel.
func NewTunnelTransport(dialer access.Dialer, scheme string) *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, _, hostPort string) (net.Conn, error) {
		return Dial(ctx, dialer, scheme, hostPort)
	}}
}

// NewClient returns a client that follows no redirects, so that no credentials go to another server unnoticed.
func NewClient(transport http.RoundTripper) *http.Client {
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}
