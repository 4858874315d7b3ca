package websocket

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// server is the server of an output or a feed.
type server struct {
	config *Config
	spec   *route.Spec
}

// dial connects to the server. onControl is called for each of its pings and pongs.
func (s server) dial(ctx context.Context, onControl func()) (*websocket.Conn, error) {
	target, err := s.config.target()
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: websocket: %w", s.spec.Name, err), "")
	}

	conn, err := s.shakeHands(ctx, target, onControl)
	if err != nil {
		return nil, s.mask(fmt.Errorf("route %s: websocket: connect to %s: %w", s.spec.Name, route.MaskURL(target.String()), err))
	}

	return conn, nil
}

func (s server) mask(err error) error {
	return fault.Reword(err, func(text string) string { return s.spec.MaskSecrets(text) })
}

func (s server) shakeHands(ctx context.Context, target *url.URL, onControl func()) (_ *websocket.Conn, err error) {
	// The dialer gives up before the handshake does, since its error says more.
	dialer := access.Dialer{Dialer: net.Dialer{Timeout: answerTimeout * 9 / 10}, Rules: s.spec.Access}
	transport := httpclient.NewTunnelTransport(dialer, strings.Replace(target.Scheme, "ws", "http", 1))
	defer transport.CloseIdleConnections() // that of a refused handshake

	transport.TLSHandshakeTimeout = answerTimeout
	if transport.TLSClientConfig, err = s.config.TLS.Client(s.spec.Access); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	options := &websocket.DialOptions{
		HTTPClient: httpclient.NewClient(clientTransport{transport}), HTTPHeader: s.config.header(),
		OnPingReceived: func(context.Context, []byte) bool { onControl(); return true },
		OnPongReceived: func(context.Context, []byte) { onControl() },
	}
	options.Subprotocols = strings.Fields(strings.ReplaceAll(options.HTTPHeader.Get("Sec-WebSocket-Protocol"), ",", " "))

	// Headers and opening messages may have secrets, which another server must not get.
	if s.config.Connect == "" {
		options.HTTPClient.CheckRedirect = nil
	}

	conn, response, err := websocket.Dial(ctx, target.String(), options)
	if err != nil {
		return nil, describeHandshake(response, err)
	}

	return conn, nil
}

// describeHandshake explains why a handshake has failed. response may be nil.
func describeHandshake(response *http.Response, err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // without the URL, which may contain a token
	}

	var pause time.Duration
	if response != nil {
		switch status := response.StatusCode; {
		case status == http.StatusUnauthorized:
			err = fault.WithHint(errors.New("the server refuses the credentials"), "check basic_auth or bearer_token")
		case status/100 == 3:
			err = fault.WithHint(err, "redirects are not followed: use the server's new URL")
		}

		err = cause.Mark(err, cause.OfStatus(response.StatusCode, "path"))
		pause = throttle.AskedPause(response.StatusCode, response.Header)
	}

	return connectors.Unavailable(err, pause)
}

// Check implements connectors.Source and connectors.Sink. It sends no message.
func (s server) Check(ctx context.Context) error {
	conn, err := s.dial(ctx, func() {})
	if err != nil {
		return err
	}

	// Many feeds hang up without an answer.
	if err := conn.Close(websocket.StatusNormalClosure, ""); s.config.Connect == "" {
		return err
	}

	return nil
}

// Close implements connectors.Source and connectors.Sink.
func (server) Close() error { return nil }
