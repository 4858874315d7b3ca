package http

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/httplogin"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/breaker"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// sink is the client of a service. All runs of the route share its connections.
type sink struct {
	config *Config
	spec   *route.Spec
	target *url.URL
	// appendsPath: http_path and http_query of a message are appended to the URL.
	appendsPath bool
	host        string // the header Host
	headers     http.Header
	templates   templates
	client      *httpclient.Client
	login       *httplogin.Login
	rule        *batches.Requests
	signer      *verifier // nil without signature
	down        breaker.DownSet
	// secretURL is what errors show if the URL has a secret that only the route can find, or "".
	secretURL string
}

func newSink(c *Config, site connectors.Site) (connectors.Sink, error) {
	target, err := c.target()
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: http: url is not a URL of a service", site.Spec.Name), "")
	}

	templates, errs := c.compileTemplates()
	signer, err := newVerifier(c.Signature)

	if err := errors.Join(append(errs, err)...); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: http: %w", site.Spec.Name, err), "")
	}

	s := &sink{config: c, spec: site.Spec, target: target, headers: c.headers(), templates: templates, signer: signer}
	s.appendsPath = c.isLookup || templates.path == nil && target.Path == "/" && target.RawQuery == ""
	s.host = cmp.Or(s.headers.Get("Host"), target.Host)
	s.setCredentials()

	key := s.orderKey
	if c.isLookup {
		key = nil // a lookup changes nothing
	}

	s.rule = batches.NewRequests(site, c.BatchConcurrency, key)

	if masked := site.Spec.MaskText(c.URL); site.Spec.HasSecretReferences() && masked != route.MaskURL(c.URL) {
		s.secretURL = masked
	}

	settings := httpclient.Settings{Target: target, TLS: c.TLS, Rules: site.Spec.Access, KeepAlive: c.TCPKeepalive, IdleTimeout: c.PoolIdleTimeout}
	if s.client, err = httpclient.New(settings); err == nil {
		s.login, err = httplogin.New(c.Auth, settings)
	}

	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: http: %w", site.Spec.Name, err), "")
	}

	return s, nil
}

// orderKey returns what the messages share that must keep their order: their key, their receiver, or the URL of their template.
func (s *sink) orderKey(batch *message.Batch, i int) []byte {
	key := batch.Key(i)

	switch {
	case len(key) > 0:
	case s.templates.receiver != nil:
		key, _ = s.templates.receiver.Append(nil, batch, i, "")
	case s.templates.path != nil:
		key = s.appendAddress(nil, batch, i)
	}

	return key
}

// appendAddress appends the path and the query that the template gives a message. setURL reports its errors.
func (s *sink) appendAddress(dst []byte, batch *message.Batch, i int) []byte {
	dst, _ = s.templates.path.AppendPath(dst, batch, i, route.RenderOptions{})
	dst, _ = s.templates.query.AppendQuery(append(dst, '?'), batch, i, route.RenderOptions{})

	return bytes.TrimSuffix(dst, []byte("?"))
}

// setCredentials turns the token, or user and password, into a header.
func (s *sink) setCredentials() {
	user, password := "", ""
	switch {
	case len(s.config.BearerToken) > 0:
		s.headers.Set("Authorization", "Bearer "+s.config.BearerToken[0])
		return
	case len(s.config.BasicAuth) == 2:
		user, password = s.config.BasicAuth[0], s.config.BasicAuth[1]
	case s.target.User != nil:
		user = s.target.User.Username()
		password, _ = s.target.User.Password()
	default:
		return
	}

	s.target.User = nil
	if s.headers["Authorization"] == nil {
		request := http.Request{Header: s.headers}
		request.SetBasicAuth(user, password)
	}
}

// Check implements connectors.Sink: it connects, and sends no request.
func (s *sink) Check(ctx context.Context) error {
	if s.config.CircuitBreaker != nil && breaker.IsStart(ctx) {
		return nil
	}

	if err := s.client.Check(ctx); err != nil {
		return s.wrapError("connect", err)
	}

	return nil
}

// showURL returns the URL of a request without secrets.
func (s *sink) showURL(address *url.URL) string {
	return cmp.Or(s.secretURL, route.MaskURL(address.String()))
}

func (s *sink) mask(text string) string { return s.spec.MaskText(text, s.login.Token()) }

// wrapError says where an error happened.
func (s *sink) wrapError(operation string, err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}

	var unverified *tls.CertificateVerificationError
	wrapped := fmt.Errorf("route %s: http: %s %s: %w", s.spec.Name, operation, s.showURL(s.target), fault.Reword(err, s.mask))
	switch {
	case connectors.Classify(err) == connectors.ClassPermanent:
		return connectors.Permanent(wrapped, "")
	case errors.As(err, &unverified):
		return &connectors.Error{Class: connectors.ClassConnection, Err: wrapped, Hint: "set tls.ca_file to the authority of the service"}
	}

	return connectors.Connection(wrapped)
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(breaker.WithStart(ctx))
}

// Close implements connectors.Sink.
func (s *sink) Close() error {
	s.client.CloseIdleConnections()
	s.login.Close()

	return nil
}

func (s *sink) openWriter(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	s.config.TLS.WarnInsecure(claim.Log, "http")
	return newWriter(s, claim), nil
}
