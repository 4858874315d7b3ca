package httpbulk

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/dial/awsclient"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/limit"
	"github.com/mqbridge/mqb/route"
)

// sink is the client of a service. All runs of the route share its connections.
type sink struct {
	name    string // of the endpoint
	config  *Config
	spec    *route.Spec
	base    string // URL before the paths
	headers http.Header
	client  *httpclient.Client
	tokens  oauth2.TokenSource // nil without OAuth2
	login   *httpclient.Client // of the OAuth2 server, or nil

	mu             sync.Mutex
	identity       aws.CredentialsProvider // with AWS signatures, loaded on first use
	identityClient *http.Client            // of identity
}

func newSink(name string, c *Config, spec *route.Spec) (*sink, error) {
	s := &sink{name: name, config: c, spec: spec, headers: http.Header{"User-Agent": {"mqb"}}}
	var err error
	if s.client, s.base, err = newClient(c.URL, c.TLS, c.ConnectTimeout, spec.Access); err != nil {
		return nil, err
	}

	for name, value := range c.Headers {
		s.headers[textproto.CanonicalMIMEHeaderKey(name)] = []string{value}
	}

	client := c.Auth.OAuth2
	if client == nil {
		return s, nil
	}

	var address string
	if s.login, address, err = newClient(client.TokenURL, c.TLS, c.ConnectTimeout, spec.Access); err != nil {
		return nil, fmt.Errorf("auth.oauth2.token_url: %w", err)
	}

	ctx := context.WithValue(context.Background(), oauth2.HTTPClient, &http.Client{Transport: s.login, Timeout: c.ConnectTimeout + 20*time.Second})
	credentials := clientcredentials.Config{ClientID: client.ClientID, ClientSecret: client.Secret, TokenURL: address, AuthStyle: oauth2.AuthStyleInParams}
	credentials.Scopes = strings.Fields(client.Scope)

	s.tokens = credentials.TokenSource(ctx)
	return s, nil
}

func newClient(address string, tls tlsconfig.Config, timeout time.Duration, rules *access.Rules) (client *httpclient.Client, base string, err error) {
	target, err := httpclient.ParseTarget(address, tls)
	if err != nil {
		return nil, "", errors.New("url is not a URL of a service")
	}

	client, err = httpclient.New(httpclient.Settings{Target: target, TLS: tls, Rules: rules, ConnectTimeout: timeout})
	return client, strings.TrimRight(target.String(), "/"), err
}

// Check implements connectors.Sink: it connects, and sends no request.
func (s *sink) Check(ctx context.Context) error {
	if err := s.client.Check(ctx); err != nil {
		return s.wrapError("connect", err)
	}

	return nil
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

// Close implements connectors.Sink.
func (s *sink) Close() error {
	s.client.CloseIdleConnections()
	if s.login != nil {
		s.login.CloseIdleConnections()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.identityClient != nil {
		s.identityClient.CloseIdleConnections()
	}

	return nil
}

func (s *sink) openWriter(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	s.config.TLS.WarnInsecure(claim.Log, s.name)
	if s.config.Query != nil {
		return newAsker(s, claim)
	}

	return newWriter(s, claim)
}

// maxAnswerBytes bounds an answer. It has at most a few hundred bytes for each document.
const maxAnswerBytes = 64 << 20

// statusError is a status that means failure.
type statusError struct {
	status int
	text   string // of the answer
}

func (e *statusError) Error() string {
	text := fmt.Sprintf("the service answered %d %s", e.status, http.StatusText(e.status))
	if e.text != "" {
		text += fmt.Sprintf(": %q", e.text)
	}

	return text
}

// call sends a request and returns the body of the answer.
func (s *sink) call(ctx context.Context, method, path, contentType string, body []byte) ([]byte, error) {
	if timeout := s.config.RequestTimeout; timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}

	request, err := http.NewRequestWithContext(ctx, method, s.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, &connectors.Error{Class: connectors.ClassData, Err: errors.New("the path of the request is not valid")}
	}

	request.Header = s.headers.Clone()
	if body != nil {
		request.Header.Set("Content-Type", contentType)
		if s.config.Compression != "none" {
			request.Header.Set("Content-Encoding", s.config.Compression)
		}
	}

	if err := s.authorize(ctx, request, body); err != nil {
		return nil, fmt.Errorf("get credentials: %w", err)
	}

	response, err := s.client.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	answer, err := limit.ReadAll(response.Body, maxAnswerBytes)
	switch {
	case response.StatusCode < 200 || response.StatusCode > 299:
		return nil, &statusError{response.StatusCode, s.spec.Excerpt(answer)}
	case errors.As(err, new(*limit.Error)):
		return nil, fmt.Errorf("the answer is %w (use a smaller batch_size)", err)
	case err != nil:
		return nil, err
	}

	return answer, nil
}

func (s *sink) authorize(ctx context.Context, request *http.Request, body []byte) error {
	if s.tokens != nil {
		token, err := s.tokens.Token()
		if err != nil {
			return err
		}

		token.SetAuthHeader(request)
	}

	sign := s.config.Auth.SigV4
	if sign == nil {
		return nil
	}

	credentials, err := s.credentials(ctx, sign)
	if err != nil {
		return err
	}

	sum := sha256.Sum256(body)
	return v4.NewSigner().SignHTTP(ctx, credentials, request, hex.EncodeToString(sum[:]), sign.Service, sign.Region, time.Now())
}

// credentials returns the AWS credentials. They are cached until they expire.
func (s *sink) credentials(ctx context.Context, sign *SigV4) (aws.Credentials, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.identity == nil {
		settings := awsclient.Settings{
			Region: sign.Region, Endpoint: s.base, KeyID: sign.AccessKey, Secret: sign.SecretKey, Token: sign.Token,
			Remedy: "set auth.aws_sigv4.access_key and secret_key",
		}
		config, client, err := settings.Load(ctx, s.spec.Access)
		if err != nil {
			return aws.Credentials{}, err
		}

		s.identity, s.identityClient = aws.NewCredentialsCache(config.Credentials), client
	}

	return s.identity.Retrieve(ctx)
}

// wrapError says where an error happened, and whether to try again.
func (s *sink) wrapError(operation string, err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}

	wrapped := fmt.Errorf("route %s: %s: %s: %w", s.spec.Name, s.name, operation, err)
	var answer *statusError
	var classified *connectors.Error
	switch {
	case access.IsDenied(err):
		return connectors.Permanent(wrapped, "")
	case errors.As(err, &classified):
		return &connectors.Error{Class: classified.Class, Err: wrapped}
	case !errors.As(err, &answer):
		return connectors.Connection(wrapped)
	case answer.status == http.StatusUnauthorized || answer.status == http.StatusForbidden:
		// Messages must not be lost because a password has expired.
		return &connectors.Error{Class: connectors.ClassRetryable, Err: wrapped, Hint: "check the credentials"}
	case httpclient.IsTemporary(answer.status):
		return &connectors.Error{Class: connectors.ClassRetryable, Err: wrapped}
	}

	return &connectors.Error{Class: connectors.ClassData, Err: wrapped}
}
