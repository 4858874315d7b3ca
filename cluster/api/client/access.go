package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"time"

	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/security/auth"
)

// Access has the credentials of a client and the CA for the server's certificate. The zero
// value has no credentials and trusts the system's roots.
type Access struct {
	// CAFile has the CA certificates for the server, in PEM.
	CAFile string
	// CertFile and KeyFile are the client's certificate and its key, in PEM.
	CertFile, KeyFile string
	// TokenFile has the tokens to try; see auth.ReadTokens.
	TokenFile string
	// ServerName is the name in the server's certificate; "" uses the host of its address.
	ServerName string
}

func (a Access) keyPair() (tls.Certificate, error) {
	certificate, err := limit.ReadFile(a.CertFile, limit.SettingsBytes)
	if err != nil {
		return tls.Certificate{}, err
	}

	key, err := limit.ReadFile(a.KeyFile, limit.SettingsBytes)
	if err != nil {
		return tls.Certificate{}, err
	}

	return tls.X509KeyPair(certificate, key)
}

// TLS returns the TLS configuration of the client.
func (a Access) TLS() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: a.ServerName}
	if a.CAFile != "" {
		text, err := limit.ReadFile(a.CAFile, limit.SettingsBytes)
		if err != nil {
			return nil, err
		}

		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("%s: no PEM certificate in the file", a.CAFile)
		}
	}

	if (a.CertFile == "") != (a.KeyFile == "") {
		return nil, errors.New("a client certificate needs both the certificate file and the key file")
	}

	if a.CertFile != "" {
		pair, err := a.keyPair()
		if err != nil {
			return nil, fmt.Errorf("%s, %s: %w", a.CertFile, a.KeyFile, err)
		}

		c.Certificates = []tls.Certificate{pair}
	}

	return c, nil
}

// defaultScheme returns the scheme for an address without one.
func (a Access) defaultScheme() string {
	if a.CAFile != "" || a.CertFile != "" {
		return "https://"
	}

	return "http://"
}

// WithUserToken adds the user's token file if a has no credentials and server is on this
// machine.
func (a Access) WithUserToken(server string) Access {
	if a.TokenFile != "" || a.CertFile != "" {
		return a
	}

	u, err := url.Parse(cmp.Or(server, DefaultServer))
	if err != nil || u.Host == "" {
		u = &url.URL{Host: server}
	}

	if path, err := auth.UserFile(); err == nil && isLoopback(u.Hostname()) {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			a.TokenFile = path
		}
	}

	return a
}

// Peer returns a function that sends requests to other nodes (see api.Config). It keeps no
// connections and reads its files each time, since calls are rare.
func (a Access) Peer() func(ctx context.Context, address, path string) (*http.Response, error) {
	return func(ctx context.Context, address, path string) (*http.Response, error) {
		c, err := a.newHTTPClient()
		if err != nil {
			return nil, err
		}

		req, err := http.NewRequestWithContext(ctx, http.MethodGet, a.defaultScheme()+address+path, nil)
		if err != nil {
			return nil, err
		}

		if _, ok := ctx.Deadline(); ok {
			c.Timeout = 0 // the caller knows how long its call may take
		}

		req.Close = true
		return c.Do(req)
	}
}

func (a Access) newHTTPClient() (*http.Client, error) {
	conf, err := a.TLS()
	if err != nil {
		return nil, err
	}

	t := httpclient.NewTransport(httpclient.Node, access.Dialer{Dialer: net.Dialer{Timeout: dialTimeout}})
	t.TLSClientConfig, t.TLSHandshakeTimeout = conf, dialTimeout
	c := httpclient.NewClient(t)
	c.Timeout = time.Minute

	if a.TokenFile != "" {
		tokens, err := auth.ReadTokens(a.TokenFile)
		if err != nil {
			return nil, err
		}

		// Nodes without a certificate use http://. There, the token authenticates both ends.
		t.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			return auth.Dial(ctx, address, tokens)
		}
		t.DialTLSContext = (&tls.Dialer{NetDialer: &net.Dialer{Timeout: dialTimeout}, Config: conf}).DialContext
		c.Transport = &tokenTransport{Transport: t, tokens: tokens}
	}

	return c, nil
}

const dialTimeout = 5 * time.Second

// tokenTransport sends the token only to nodes with a verified certificate (invariant 11).
type tokenTransport struct {
	*http.Transport
	tokens []*auth.Token
}

func (b *tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme == "https" {
		r = r.Clone(r.Context())
		b.tokens[0].Authorize(r.Header)
	}

	return b.Transport.RoundTrip(r)
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// Local returns the address for connecting from the same machine to a node that listens on
// listen.
func Local(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return listen
	}

	if ip, err := netip.ParseAddr(cmp.Or(host, "0.0.0.0")); err == nil && ip.IsUnspecified() {
		if ip.Is4() {
			return net.JoinHostPort("127.0.0.1", port)
		}

		return net.JoinHostPort("::1", port)
	}

	return listen
}
