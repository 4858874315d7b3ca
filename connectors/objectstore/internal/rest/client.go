// Package rest has what the stores of Google and Azure share: requests with a gate and a limit on silence,
// retries, and the rules for conditional uploads.
package rest

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/watchdog"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/security/access"
)

const (
	connectTimeout = 5 * time.Second
	defaultSilence = 30 * time.Second
	pingInterval   = 10 * time.Second
	// SignInTimeout bounds a request for a token.
	SignInTimeout = 10 * time.Second
	attempts      = 3
)

// RatePeriod is the time in which a store counts requests against its limits. Only tests change it.
var RatePeriod = time.Second

// Client sends requests within the access rules. It follows no redirects.
type Client struct{ watched watchdog.Watchdog }

// NewClient returns a client, which the caller closes.
func NewClient(options blob.Options) *Client {
	dialer := access.Dialer{Dialer: net.Dialer{Timeout: connectTimeout, KeepAlive: pingInterval}, Rules: options.Rules}
	transport := httpclient.NewTransport(httpclient.Cloud, dialer)
	transport.MaxIdleConnsPerHost, transport.IdleConnTimeout, transport.TLSHandshakeTimeout = 16, time.Minute, 2*connectTimeout
	transport.ForceAttemptHTTP2, transport.HTTP2 = true, &http.HTTP2Config{SendPingTimeout: pingInterval}
	transport.DisableCompression = true // offsets count stored bytes

	return &Client{watchdog.Watchdog{Client: httpclient.NewClient(transport), Silence: cmp.Or(options.Silence, defaultSilence)}}
}

// Close closes idle connections.
func (c *Client) Close() error {
	c.watched.Client.CloseIdleConnections()
	return nil
}

// ForSignIn returns a client that obtains tokens. The access rules apply to the credentials of a route, but
// not to those of the node, whose metadata server is closed to routes.
func (c *Client) ForSignIn(isOfRoute bool) *http.Client {
	client := httpclient.NewClient(c.watched.Client.Transport)
	client.Timeout, client.CheckRedirect = SignInTimeout, nil // identity providers may redirect
	if !isOfRoute {
		transport := httpclient.NewTransport(httpclient.SignIn, access.Dialer{})
		transport.DisableKeepAlives = true // nothing closes it, and tokens are rare
		client.Transport = transport
	}

	return client
}

// gateKey has the gate of an upload in its context. So the gate is checked after a slow sign-in, not before.
type gateKey struct{}

// transportError means that a request got no answer.
type transportError struct{ error }

func (e transportError) Unwrap() error { return e.error }

// Do sends a request once. Its errors omit the URL, which may have a signature.
func (c *Client) Do(request *http.Request) (*http.Response, error) {
	if gate, _ := request.Context().Value(gateKey{}).(func() error); gate != nil {
		if err := gate(); err != nil {
			return nil, err
		}
	}

	response, err := c.watched.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}

	if err != nil {
		return nil, transportError{err}
	}

	return response, nil
}

// Retry repeats a request after brief trouble. If the store asks for a pause, the route waits instead.
func Retry[T any](ctx context.Context, send func() (T, error)) (T, error) {
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.Multiplier = 200*time.Millisecond, 4
	for attempt := 1; ; attempt++ {
		result, err := send()
		if attempt == attempts || !isBrief(err) {
			return result, err
		}

		delay := pause.NextBackOff()
		if AnswerOf(err).Status == http.StatusTooManyRequests {
			delay += RatePeriod
		}

		if ended := wait.Sleep(ctx, delay); ended != nil {
			return result, err
		}
	}
}

func isBrief(err error) bool {
	if errors.As(err, new(transportError)) {
		return !access.IsDenied(err)
	}

	answer := AnswerOf(err)
	return answer.isBusy() && answer.RetryAfter == ""
}

// ServerTime returns the time of an answer by the clock of the store, if it tells.
func ServerTime(header http.Header) time.Time {
	if now, err := http.ParseTime(header.Get("Date")); err == nil {
		return now
	}

	return time.Now()
}
