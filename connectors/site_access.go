package connectors

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// TLS is the block "tls" of a configuration, with the keys required, ca_file, cert_file, key_file,
// cert_password and accept_invalid_certs:
//
//	type Config struct {
//		Address string         `yaml:"address" names:"address"`
//		Token   route.Secret   `yaml:"token"`
//		TLS     connectors.TLS `yaml:"tls"`
//	}
//
// Pass it to [Site.Dial], [Site.HTTPClient] or [Site.ClientTLS]. Call its method Validate in that of
// the configuration, and WarnInsecure when a run opens. For all methods, see [tlsconfig.Config].
type TLS = tlsconfig.Config

const (
	connectTimeout = 10 * time.Second
	// These limit an HTTP client.
	idleTimeout       = 90 * time.Second
	maxIdleConns      = 1 << 10
	maxResponseHeader = 256 << 10
)

// DialContext is net.Dialer.DialContext within the node's limits on addresses. Give it to a client
// library as its dialer. It gives up after 10 seconds. A forbidden address is a permanent error.
func (s Site) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := s.dialer()
	return dialer.DialContext(ctx, network, address)
}

func (s Site) dialer() access.Dialer {
	return access.Dialer{Dialer: net.Dialer{Timeout: connectTimeout}, Rules: s.access()}
}

// Dial connects to host:port over TCP like DialContext. It uses TLS if the block asks for it.
func (s Site) Dial(ctx context.Context, address string, block TLS) (net.Conn, error) {
	settings, err := s.ClientTLS(block)
	if err != nil {
		return nil, err
	}

	conn, err := s.DialContext(ctx, "tcp", address)
	if err != nil || settings == nil {
		return conn, err
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	settings.ServerName, _, _ = net.SplitHostPort(address) // the dialer has accepted it
	secured := tls.Client(conn, settings)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}

	return secured, nil
}

// ClientTLS reads the files of the block within the node's limits, and returns the settings of a
// client. It returns nil if the block doesn't ask for TLS. Its errors are permanent.
func (s Site) ClientTLS(block TLS) (*tls.Config, error) {
	if err := errors.Join(block.Validate()...); err != nil {
		return nil, Permanent(err, "")
	}

	settings, err := block.ClientIfGiven(s.access())
	if err != nil {
		return nil, Permanent(err, "")
	}

	return settings, nil
}

// HTTPClient returns a client that connects like DialContext, or through the proxy with --use-proxy. With tls.required,
// it refuses http://. It returns a redirect as the answer, so that credentials reach no other server.
// A request ends with its context. Call CloseIdleConnections when you are done.
func (s Site) HTTPClient(block TLS) (*http.Client, error) {
	settings, err := s.ClientTLS(block)
	if err != nil {
		return nil, err
	}

	transport := httpclient.NewTransport(httpclient.Service, s.dialer())
	transport.TLSClientConfig, transport.TLSHandshakeTimeout, transport.ForceAttemptHTTP2 = settings, connectTimeout, true
	transport.MaxIdleConnsPerHost, transport.IdleConnTimeout, transport.MaxResponseHeaderBytes = maxIdleConns, idleTimeout, maxResponseHeader

	client := httpclient.NewClient(transport)
	if block.Required {
		client.Transport = httpsOnly{transport}
	}

	return client, nil
}

// httpsOnly refuses requests without TLS.
type httpsOnly struct{ *http.Transport }

func (t httpsOnly) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.URL.Scheme == "https" {
		return t.Transport.RoundTrip(request)
	}

	if request.Body != nil {
		_ = request.Body.Close()
	}

	return nil, Permanent(errors.New("the URL does not begin with https://, but tls.required is set"), "use https://, or remove tls.required")
}

// ReadFile reads a file of settings within the node's limits on files. It must be a regular file of
// at most 4 MiB. Give the key that names it the tag names:"file", so that apply checks the limits too.
func (s Site) ReadFile(name string) ([]byte, error) { return s.access().ReadFile(name) }

// ReadSecret is ReadFile for a file with a password or a token. It removes the line end after it.
// MaskError masks the secret that was last read from each file.
func (s Site) ReadSecret(name string) (route.Secret, error) {
	text, err := s.ReadFile(name)
	if err != nil {
		return "", err
	}

	secret := route.Secret(strings.TrimSuffix(strings.TrimSuffix(string(text), "\n"), "\r"))
	if secret == "" {
		return "", fmt.Errorf("%s is empty", name)
	}

	if s.secrets != nil {
		s.secrets.Store(name, secret)
	}

	return secret, nil
}

// MaskError masks the secrets of the route in the text of err, like [route.Spec.MaskText]. Use it
// for errors of libraries and servers, which may quote a password. The result wraps err, so it has
// the same class. The errors of a *RowsError are masked in place.
func (s Site) MaskError(err error) error {
	if err == nil || s.Spec == nil {
		return err
	}

	if rows, ok := errors.AsType[*RowsError](err); ok {
		for i := range rows.Rows {
			rows.Rows[i].Err = s.MaskError(rows.Rows[i].Err)
		}
	}

	var read []route.Secret
	if s.secrets != nil {
		for _, secret := range s.secrets.Range {
			read = append(read, secret.(route.Secret))
		}
	}

	text := err.Error()
	if masked := s.Spec.MaskText(text, read...); masked != text {
		return &maskedError{text: masked, err: err}
	}

	return err
}

// maskedError has the text of an error without secrets.
type maskedError struct {
	text string
	err  error
}

func (e *maskedError) Error() string { return e.text }

func (e *maskedError) Unwrap() error { return e.err }

// access returns nil, which allows everything, for the empty Site of a test.
func (s Site) access() *route.Access {
	if s.Spec == nil {
		return nil
	}

	return s.Spec.Access
}
