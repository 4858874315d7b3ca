// Package httpclient has what the HTTP clients of connectors share: connections within the access
// rules of a node, a check that sends no request, and compression.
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

	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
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
	target  *url.URL
	timeout time.Duration
}

// New returns a client that connects at the first request.
func New(s Settings) (*Client, error) {
	settings, err := s.TLS.Client(s.Rules)
	if err != nil {
		return nil, err
	}

	c := &Client{target: s.Target, timeout: cmp.Or(s.ConnectTimeout, defaultConnectTimeout)}

	dialer := &access.Dialer{Dialer: net.Dialer{Timeout: c.timeout, KeepAlive: s.KeepAlive}, Rules: s.Rules}
	c.Transport = &http.Transport{
		DialContext:            dialer.DialContext,
		TLSClientConfig:        settings,
		TLSHandshakeTimeout:    c.timeout,
		ForceAttemptHTTP2:      true,
		DisableCompression:     true, // Decompress knows more formats
		MaxIdleConnsPerHost:    maxIdle,
		IdleConnTimeout:        s.IdleTimeout,
		MaxResponseHeaderBytes: maxResponseHeader,
	}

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
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	conn, err := c.DialContext(ctx, "tcp", address(c.target))
	if err != nil {
		return err
	}
	defer conn.Close()

	if c.target.Scheme != "https" {
		return nil
	}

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
