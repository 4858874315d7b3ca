package nats

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// answerTimeout is how long we wait for an answer from the server.
const answerTimeout = 10 * time.Second

// client is what a source and a sink have in common: their configuration, and one
// connection for all runs of the route on this node.
type client struct {
	config *Config
	spec   *route.Spec

	mu     sync.Mutex
	conn   *connection
	closed bool
}

// connection never reconnects. When it is lost, every run on it ends with the reason,
// and the next run connects again. So no run has to know what a reconnect lost.
type connection struct {
	*nats.Conn
	js      jetstream.JetStream
	client  *client
	ended   context.Context
	denials *denials
}

// dialer connects within the access rules of the node.
type dialer struct{ access.Dialer }

// Dial implements nats.CustomDialer.
func (d *dialer) Dial(network, address string) (net.Conn, error) {
	return d.DialContext(context.Background(), network, address)
}

// connect returns the connection, and makes a new one if the last one was lost.
func (c *client) connect() (*connection, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil, c.wrapError("connect", context.Canceled)
	}

	if c.conn != nil && !c.conn.IsClosed() {
		return c.conn, nil
	}

	key, err := c.config.keyOption(c.spec.Access)
	if err != nil {
		return nil, c.wrapError("connect", err)
	}

	ended, end := context.WithCancel(context.Background())
	denials := new(denials)
	options := []nats.Option{
		nats.Name("mqb " + c.spec.Name),
		nats.UserInfo(c.config.Username, c.config.Password),
		nats.Token(c.config.Token),
		key,
		nats.SetCustomDialer(&dialer{access.Dialer{Dialer: net.Dialer{Timeout: nats.DefaultTimeout}, Rules: c.spec.Access}}),
		nats.SkipHostLookup(), // Access rules may refer to host names.
		nats.NoReconnect(),
		nats.PingInterval(answerTimeout / 2),
		nats.MaxPingsOutstanding(1),
		nats.FlusherTimeout(answerTimeout),
		nats.ClosedHandler(func(*nats.Conn) { end() }),
		nats.ErrorHandler(func(conn *nats.Conn, _ *nats.Subscription, err error) {
			// The server says that we lack a permission, but leaves the request unanswered.
			if errors.Is(err, nats.ErrPermissionViolation) && !denials.deliver(err) {
				conn.Close()
			}
		}),
	}

	if c.config.TLS.Given() {
		settings, err := c.config.TLS.Client(c.spec.Access)
		if err != nil {
			return nil, c.wrapError("connect", err)
		}

		options = append(options, nats.Secure(settings))
	}

	conn, err := nats.Connect(c.config.URL, options...)
	if err != nil {
		return nil, c.wrapError("connect to "+route.MaskURL(c.config.URL), err)
	}

	js, err := jetstream.NewWithAPIPrefix(conn, c.config.apiPrefix())
	if err != nil {
		conn.Close()
		return nil, c.wrapError("connect", err)
	}

	c.conn = &connection{Conn: conn, js: js, client: c, ended: ended, denials: denials}
	return c.conn, nil
}

// findStream asks the server for the stream and its present state.
func (c *client) findStream(ctx context.Context) (*connection, jetstream.Stream, error) {
	return c.findStreamOf(ctx, c.config.Subject)
}

// findStreamOf is findStream with the subject that finds a stream without a name.
func (c *client) findStreamOf(ctx context.Context, subject string) (*connection, jetstream.Stream, error) {
	conn, err := c.connect()
	if err != nil {
		return nil, nil, err
	}

	name := c.config.Stream
	if name == "" {
		name, err = conn.js.StreamNameBySubject(ctx, subject)
	}

	var stream jetstream.Stream
	if err == nil {
		stream, err = conn.js.Stream(ctx, name)
	}

	if err != nil {
		return conn, nil, conn.wrapError("find "+c.describeStream(), err)
	}

	return conn, stream, nil
}

// describeStream names the stream in error messages.
func (c *client) describeStream() string {
	text := "stream " + c.config.Stream
	if c.config.Stream == "" {
		text = "the stream of " + c.config.Subject
	}

	if c.config.Domain != "" {
		text += " in domain " + c.config.Domain
	}

	return text
}

// apiPrefix begins the subjects of requests to JetStream.
func (c *Config) apiPrefix() string {
	if c.Domain == "" {
		return jetstream.DefaultAPIPrefix
	}

	return "$JS." + c.Domain + ".API."
}

// Close implements connectors.Source and connectors.Sink.
func (c *client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	if c.conn != nil {
		c.conn.Close()
	}

	return nil
}
