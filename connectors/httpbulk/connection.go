package httpbulk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/httplogin"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/route"
)

// connection is the client of a service. All runs of the route share it.
type connection struct {
	name    string // of the endpoint
	config  *Config
	spec    *route.Spec
	url     *url.URL // without user and password
	base    string   // url as the text before the paths
	headers http.Header
	secrets []route.Secret // those that spec can't mask
	client  *httpclient.Client
	login   *httplogin.Login
}

func newConnection(name string, c *Config, spec *route.Spec) (*connection, error) {
	target, err := httpclient.ParseTarget(c.URL, c.TLS)
	if err != nil {
		return nil, errors.New("url is not a URL of a service")
	}

	s := &connection{name: name, config: c, spec: spec, url: target, headers: http.Header{"User-Agent": {"mqb"}}}
	for name, value := range c.Headers {
		s.headers[textproto.CanonicalMIMEHeaderKey(name)] = []string{value}
	}

	s.setUser(target.User)
	target.User = nil
	s.base = strings.TrimRight(target.String(), "/")

	settings := httpclient.Settings{Target: target, TLS: c.TLS, Rules: spec.Access, ConnectTimeout: c.ConnectTimeout}
	if s.client, err = httpclient.New(settings); err != nil {
		return nil, err
	}

	s.login, err = httplogin.New(c.Auth, settings)

	return s, err
}

// Check implements connectors.Source and connectors.Sink: it connects, and sends no request.
func (s *connection) Check(ctx context.Context) error {
	if err := s.client.Check(ctx); err != nil {
		return s.callError("connect", err)
	}

	return nil
}

// Close implements connectors.Source and connectors.Sink.
func (s *connection) Close() error {
	s.client.CloseIdleConnections()
	s.login.Close()

	return nil
}

// maxAnswerBytes bounds an answer, a page, and a line of a stream.
const maxAnswerBytes = 64 << 20

// call sends a request. It returns an error only if there is no answer.
func (s *connection) call(ctx context.Context, method, path, contentType string, body []byte) (*answer, error) {
	if timeout := s.config.RequestTimeout; timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, s.timeoutError())
		defer cancel()
	}

	response, err := s.send(ctx, method, s.base+path, s.headers.Clone(), contentType, body)
	if err != nil {
		return nil, err
	}

	return readAnswer(response)
}

func (s *connection) timeoutError() error {
	return fmt.Errorf("no answer within %v (request_timeout_ms)", s.config.RequestTimeout)
}

// send completes the header, and returns when the response begins. It follows no redirect.
func (s *connection) send(ctx context.Context, method, address string, header http.Header, contentType string, body []byte) (_ *http.Response, err error) {
	if body != nil {
		header.Set("Content-Type", contentType)
	}

	if body != nil && s.config.Compression != "none" {
		header.Set("Content-Encoding", s.config.Compression)
		if body, err = httpclient.Compress(s.config.Compression, body); err != nil {
			return nil, err
		}
	}

	request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, connectors.Permanent(errors.New("the path of the request is not valid"), "")
	}

	request.Header = header
	if err := s.login.Authorize(ctx, request, body); err != nil {
		return nil, err
	}

	response, err := s.client.RoundTrip(request)
	if err == nil {
		s.login.NoteStatus(response.StatusCode)
	}

	return response, err
}

// readAnswer reads and closes the body of a response.
func readAnswer(response *http.Response) (a *answer, err error) {
	defer response.Body.Close()

	// The status of a failure counts even without the whole body.
	a = &answer{status: response.StatusCode, pause: throttle.AskedPause(response.StatusCode, response.Header)}
	if a.body, err = limit.ReadAll(response.Body, maxAnswerBytes); err != nil && isSuccess(a.status) {
		return nil, fmt.Errorf("read the answer: %w", err)
	}

	return a, nil
}
