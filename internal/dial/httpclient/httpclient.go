// Package httpclient creates all HTTP clients of mqb. It has what they share: connections within the
// access rules of a node, the proxy, a check that sends no request, and compression.
package httpclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Settings are what a route says about a service.
type Settings struct {
	// Target is the URL of the service.
	Target *url.URL
	TLS    tlsconfig.Config
	Rules  *access.Rules
	// ConnectTimeout bounds each attempt to connect. 0 means 10 seconds.
	ConnectTimeout time.Duration
	// KeepAlive is the time between two TCP probes, and IdleTimeout how long to keep unused
	// connections. 0 means the default of Go.
	KeepAlive, IdleTimeout time.Duration
}

const (
	defaultConnectTimeout = 10 * time.Second
	// maxResponseHeader limits the headers of a response.
	maxResponseHeader = 256 << 10
	maxIdle           = 1 << 10
)

// Client is a client of one service. It doesn't follow redirects, so that no credentials go to
// another server unnoticed.
type Client struct {
	*http.Transport
	target *url.URL
	dialer access.Dialer
}

// New returns a client that connects at the first request.
func New(s Settings) (*Client, error) {
	settings, err := s.TLS.Client(s.Rules)
	if err != nil {
		return nil, err
	}

	dialer := access.Dialer{Dialer: net.Dialer{Timeout: cmp.Or(s.ConnectTimeout, defaultConnectTimeout), KeepAlive: s.KeepAlive}, Rules: s.Rules}
	c := &Client{Transport: NewTransport(Service, dialer), target: s.Target, dialer: dialer}
	c.TLSClientConfig, c.TLSHandshakeTimeout, c.ForceAttemptHTTP2 = settings, dialer.Timeout, true
	c.MaxIdleConnsPerHost, c.IdleConnTimeout, c.MaxResponseHeaderBytes = maxIdle, s.IdleTimeout, maxResponseHeader
	c.DisableCompression = true // Decompress knows more formats

	return c, nil
}

// address returns host and port of a URL.
func address(target *url.URL) string {
	port := "80"
	if target.Scheme == "https" {
		port = "443"
	}

	return net.JoinHostPort(target.Hostname(), cmp.Or(target.Port(), port))
}

// IsSameOrigin reports whether two URLs have the same scheme, host and port.
func IsSameOrigin(a, b *url.URL) bool {
	return a.Scheme == b.Scheme && strings.EqualFold(address(a), address(b))
}

// Check connects, and sends no request.
func (c *Client) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.dialer.Timeout)
	defer cancel()

	if c.target.Scheme != "https" { // proxies refuse tunnels to such ports
		conn, _, err := proxyDialer{c.dialer}.dialFirstHop(ctx, c.target)
		if err != nil {
			return err
		}

		return conn.Close()
	}

	conn, err := Dial(ctx, c.dialer, "https", address(c.target))
	if err != nil {
		return err
	}
	defer conn.Close()

	config := c.TLSClientConfig.Clone()
	config.ServerName = c.target.Hostname()
	return tls.Client(conn, config).HandshakeContext(ctx)
}

// ParseTarget reads the URL of a service. host:port gets the scheme that tls asks for. Its errors
// quote the URL, so don't show them.
func ParseTarget(text string, tls tlsconfig.Config) (*url.URL, error) {
	target, err := url.Parse(tls.WithScheme("http", text))
	if err != nil {
		return nil, err
	}

	if target.Scheme != "http" && target.Scheme != "https" || target.Hostname() == "" {
		return nil, errors.New("not an http URL")
	}

	target.Fragment = ""
	return target, nil
}

// IsTemporary reports whether a request that got this status may be sent again.
func IsTemporary(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
		status >= 500 && status != http.StatusNotImplemented && status != http.StatusHTTPVersionNotSupported
}
