package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/oauth"
	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/security/access"
)

// OAuth has the settings of OAUTHBEARER, other than a fixed token.
type OAuth struct {
	// TokenFile contains a token. It is read for each login, so another program may renew it.
	TokenFile string

	// TokenURL is the endpoint of an identity provider, which issues tokens for the client credentials.
	TokenURL               string
	ClientID, ClientSecret string
	// Scope lists scopes, separated by spaces.
	Scope string
	// RefreshToken is used instead of the grant client_credentials. The client then needs no secret.
	RefreshToken string
	// Params are more parameters of the request for a token, as in "audience=a&resource=b".
	Params string
	// CAFile has the authorities of the provider's certificate; "" means those of the system.
	CAFile string

	// Extensions are sent to the broker with the token, as in "name=value,name=value".
	Extensions string
}

func (c *Config) hasTokenSettings() bool { return c.Token != "" || c.OAuth != OAuth{} }

// The syntax of RFC 7628. It also keeps a value from adding fields to the login message.
var (
	tokenSyntax     = regexp.MustCompile(`^[\x21-\x7e]+$`)
	extensionSyntax = regexp.MustCompile(`^([A-Za-z]+)=([\x20-\x7e]+)$`)
)

func parseExtensions(text string) (map[string]string, error) {
	extensions := map[string]string{}
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		match := extensionSyntax.FindStringSubmatch(strings.TrimSpace(pair))
		if match == nil || match[1] == "auth" || extensions[match[1]] != "" {
			return nil, errors.New("sasl.oauthbearer.extensions: must be name=value pairs, separated by commas (use each name once, with letters only, and not auth)")
		}

		extensions[match[1]] = match[2]
	}

	return extensions, nil
}

func (c *Config) validateOAuth() error {
	o := &c.OAuth
	sources := 0
	for _, source := range []string{c.Token, o.TokenFile, o.TokenURL} {
		if source != "" {
			sources++
		}
	}

	endpoint, err := url.Parse(o.TokenURL)
	switch {
	case c.Username != "" || c.Password != "":
		return errors.New("username and password: OAUTHBEARER does not use them (set sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret)")
	case sources != 1:
		return errors.New("OAUTHBEARER needs exactly one of token, token_file and the option sasl.oauthbearer.token.endpoint.url")
	case c.Token != "" && !tokenSyntax.MatchString(strings.TrimSpace(c.Token)):
		return errors.New("token: has spaces or special characters (leave out the word Bearer)")
	case o.TokenURL == "" && o.ClientID+o.ClientSecret+o.Scope+o.CAFile != "":
		return errors.New("sasl.oauthbearer.client.*, sasl.oauthbearer.scope and https.ca.location need sasl.oauthbearer.token.endpoint.url")
	case o.TokenURL == "" && o.RefreshToken+o.Params != "":
		return errors.New("sasl.oauthbearer.refresh.token and sasl.oauthbearer.token.params need sasl.oauthbearer.token.endpoint.url")
	case o.TokenURL == "":
	case err != nil || endpoint.Host == "" || endpoint.User != nil || endpoint.Scheme != "https" && endpoint.Scheme != "http":
		return errors.New("sasl.oauthbearer.token.endpoint.url: must begin with https:// or http://, and have no credentials")
	case endpoint.Scheme == "http" && (c.TLS.Required || o.CAFile != ""):
		return errors.New("sasl.oauthbearer.token.endpoint.url: must begin with https:// if tls.required or https.ca.location is set")
	case o.ClientID == "" || o.ClientSecret+o.RefreshToken == "":
		return errors.New("sasl.oauthbearer.token.endpoint.url needs sasl.oauthbearer.client.id, and sasl.oauthbearer.client.secret or sasl.oauthbearer.refresh.token")
	}

	if _, err := o.params(); err != nil {
		return fmt.Errorf("sasl.oauthbearer.token.params: %w", err)
	}

	_, err = parseExtensions(o.Extensions)
	return err
}

// bearerToken returns the token for one login.
func (c *Config) bearerToken(ctx context.Context) (string, error) {
	switch {
	case c.OAuth.TokenURL != "":
		return c.issuedToken(ctx)
	case c.OAuth.TokenFile == "":
		return strings.TrimSpace(c.Token), nil
	}

	text, err := c.Access.ReadFile(c.OAuth.TokenFile)
	if err != nil {
		return "", &LoginError{Err: fmt.Errorf("token_file: %w", err), IsPermanent: true}
	}

	token := strings.TrimSpace(string(text))
	if !tokenSyntax.MatchString(token) {
		// An empty file may be one that is being rewritten.
		return "", &LoginError{Err: fmt.Errorf("token_file: %s must contain one token, without spaces", c.OAuth.TokenFile), IsPermanent: token != ""}
	}

	return token, nil
}

// params reads Params. Errors don't quote a value.
func (o *OAuth) params() (map[string]string, error) {
	query, err := url.ParseQuery(o.Params)
	params := map[string]string{}

	for name, values := range query {
		if len(values) == 1 && values[0] != "" {
			params[name] = values[0]
		}
	}

	if err != nil || len(params) != len(query) {
		return nil, errors.New("must be written like the query of a URL, such as audience=a&resource=b (use each name once, with a value)")
	}

	return params, oauth.CheckParams(params, o.RefreshToken)
}

// assumedLifetime applies to a token whose answer has no expires_in.
const assumedLifetime = 30 * time.Second

// issuedToken returns a token of the identity provider.
func (c *Config) issuedToken(ctx context.Context) (string, error) {
	o := &c.OAuth
	params, _ := o.params() // validateOAuth has checked them

	token, err := c.cache.tokens.Token(ctx, &oauth.Settings{
		URLs: []string{o.TokenURL}, ClientID: o.ClientID, Secret: o.ClientSecret, Scope: o.Scope, RefreshToken: o.RefreshToken, Params: params,
		Lifetime: assumedLifetime, Keys: "the options sasl.oauthbearer.*", Sender: c.tokenSender,
	})

	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "", &LoginError{Err: fmt.Errorf("%w (set https.ca.location to the authority of the identity provider)", err), IsPermanent: true}
	case err != nil:
		return "", &LoginError{Err: err, IsPermanent: oauth.IsFinal(err)}
	case !tokenSyntax.MatchString(token.AccessToken):
		c.cache.tokens.Forget()
		return "", &LoginError{Err: errors.New("get a token: the token has spaces or special characters")}
	}

	return token.AccessToken, nil
}

func (c *Config) tokenSender() (*http.Client, error) {
	authorities := tlsconfig.Config{CAFile: c.OAuth.CAFile}
	tlsConfig, err := authorities.Client(c.Access)
	if err != nil {
		return nil, fault.Permanent(fmt.Errorf("https.ca.location: %w", err), "")
	}

	// The dialer gives up before the request does, since its error says more.
	transport := httpclient.NewTransport(httpclient.Service, access.Dialer{Dialer: net.Dialer{Timeout: c.Timeout() * 9 / 10}, Rules: c.Access})
	transport.TLSClientConfig, transport.DisableKeepAlives = tlsConfig, true

	sender := httpclient.NewClient(transport)
	sender.Timeout = c.Timeout()

	return sender, nil
}
