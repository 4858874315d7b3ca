// Package oauth gets the OAuth2 tokens of HTTP services, Kafka and schema registries.
//
// Servers differ in where they want the client's secret. HTTP connectors first send it in the form, and Kafka and
// registries first send it as HTTP Basic. After a refusal, a client tries the other form, and remembers the one that
// works. HTTP connectors also try token_url without a slash at its end, and then as written. An error names each
// different answer.
package oauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"
)

// Settings describe a client of an OAuth2 server.
type Settings struct {
	// URLs are the spellings of the token endpoint, in the order in which they are tried.
	URLs             []string
	ClientID, Secret string
	// Scope lists scopes, separated by spaces.
	Scope string
	// RefreshToken replaces the grant client_credentials.
	RefreshToken string
	Params       map[string]string

	// PrefersForm means that the credentials are first sent in the form, and then as HTTP Basic.
	PrefersForm bool
	// Lifetime applies to a token without expires_in. With 0, such a token serves until Forget.
	Lifetime time.Duration
	// Keys names these settings in errors.
	Keys string
	// Quotes means that errors have the server's description. The caller must mask the secrets in it.
	Quotes bool
	// Sender returns the HTTP client for a renewal.
	Sender func() (*http.Client, error)
}

// CheckParams refuses the parameters that other settings give.
func CheckParams(params map[string]string, refreshToken string) error {
	for _, name := range slices.Sorted(maps.Keys(params)) {
		switch {
		case name == "":
			return errors.New("has a parameter without a name")
		case slices.Contains([]string{"client_id", "client_secret", "scope", "refresh_token"}, name):
			return fmt.Errorf("has %s, which is a setting of its own", name)
		case name == "grant_type" && refreshToken != "":
			return errors.New("has grant_type, which the refresh token decides")
		}
	}

	return nil
}

// Client keeps a token, and the form of login that has worked. It is safe for concurrent use.
type Client struct {
	// Now is the clock.
	Now func() time.Time

	// fetching is a lock that a waiting caller can give up on. Its holder asks for a token, and owns accepted.
	fetching chan struct{}
	accepted login
	latest   atomic.Pointer[issuedToken]
}

type issuedToken struct {
	*oauth2.Token
	renewAt, expires time.Time
}

// NewClient returns a client without a token.
func NewClient() *Client { return &Client{Now: time.Now, fetching: make(chan struct{}, 1)} }

const forever = 100 * 365 * 24 * time.Hour

// Token renews the token after four fifths of its lifetime. Until it expires, the old token serves while the
// server is unavailable.
func (c *Client) Token(ctx context.Context, s *Settings) (*oauth2.Token, error) {
	if old := c.latest.Load(); old != nil && c.Now().Before(old.renewAt) {
		return old.Token, nil
	}

	select {
	case c.fetching <- struct{}{}:
		defer func() { <-c.fetching }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	old, began := c.latest.Load(), c.Now()
	if old != nil && began.Before(old.renewAt) {
		return old.Token, nil
	}

	token, err := c.request(ctx, s)
	if err != nil {
		now := c.Now()
		if old == nil || IsFinal(err) || !now.Before(old.expires) {
			return nil, err
		}

		// Other callers may be waiting, and shouldn't each try again.
		c.latest.CompareAndSwap(old, &issuedToken{old.Token, now.Add(old.expires.Sub(now) / 4), old.expires})

		return old.Token, nil
	}

	lifetime := cmp.Or(s.Lifetime, forever)
	if !token.Expiry.IsZero() {
		lifetime = time.Until(token.Expiry)
	}

	c.latest.Store(&issuedToken{token, began.Add(lifetime / 5 * 4), began.Add(lifetime)})

	return token, nil
}

// Latest returns the latest access token, even after Forget, so that it can be masked. It is "" before the first.
func (c *Client) Latest() string {
	if latest := c.latest.Load(); latest != nil {
		return latest.AccessToken
	}

	return ""
}

// Forget makes the next call get a new token. Call it when a service has refused the token.
func (c *Client) Forget() {
	if latest := c.latest.Load(); latest != nil {
		c.latest.CompareAndSwap(latest, &issuedToken{Token: latest.Token})
	}
}

func (s *Settings) form() url.Values {
	form := url.Values{}
	for name, value := range s.Params {
		form.Set(name, value)
	}

	if s.RefreshToken != "" {
		form.Set("grant_type", "refresh_token")
		form.Set("refresh_token", s.RefreshToken)
	}

	return form
}
