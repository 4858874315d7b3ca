package nats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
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
	js     jetstream.JetStream
	client *client
	ended  context.Context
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

	ended, end := context.WithCancel(context.Background())
	options := []nats.Option{
		nats.Name("mqb " + c.spec.Name),
		nats.UserInfo(c.config.Username, c.config.Password),
		nats.Token(c.config.Token),
		nats.SetCustomDialer(&dialer{access.Dialer{Dialer: net.Dialer{Timeout: nats.DefaultTimeout}, Rules: c.spec.Access}}),
		nats.SkipHostLookup(), // Access rules may refer to host names.
		nats.NoReconnect(),
		nats.PingInterval(answerTimeout / 2),
		nats.MaxPingsOutstanding(1),
		nats.FlusherTimeout(answerTimeout),
		nats.ClosedHandler(func(*nats.Conn) { end() }),
		nats.ErrorHandler(func(conn *nats.Conn, _ *nats.Subscription, err error) {
			// The server says that we lack a permission, but leaves the request unanswered.
			if errors.Is(err, nats.ErrPermissionViolation) {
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

	js, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
		return nil, c.wrapError("connect", err)
	}

	c.conn = &connection{Conn: conn, js: js, client: c, ended: ended}
	return c.conn, nil
}

// findStream asks the server for the stream and its present state.
func (c *client) findStream(ctx context.Context) (*connection, jetstream.Stream, error) {
	conn, err := c.connect()
	if err != nil {
		return nil, nil, err
	}

	name := c.config.Stream
	if name == "" {
		name, err = conn.js.StreamNameBySubject(ctx, c.config.Subject)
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
	if c.config.Stream == "" {
		return "the stream of " + c.config.Subject
	}

	return "stream " + c.config.Stream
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

var (
	errSubjectNotTaken = errors.New("the stream does not take this subject")
	errShortWindow     = errors.New("the stream forgets message ids earlier than duplicate_window says")
	errRetention       = errors.New("the stream deletes messages that others have read")
	errAckPolicy       = errors.New("it does not acknowledge each message")
	errOtherSubject    = errors.New("it delivers another subject")
	errConsumerGone    = errors.New("the consumer is gone")
	errCustomConsumer  = errors.New("it was deleted, and had other subjects than the route names")
	errMissed          = errors.New("messages were lost on the way from the server")
	errNoService       = errors.New("nobody answers requests")
	errNoAnswer        = errors.New("no answer within request_timeout_ms")
	errNoConfirmation  = fmt.Errorf("no answer after %v", answerTimeout)
	errStreamFull      = &jetstream.APIError{ErrorCode: 10077}
	errLargeHeader     = &jetstream.APIError{ErrorCode: 10097}
	errLooksLikeStatus = errors.New("readers would mistake an empty message with the metadata Status for a signal of the server")
	errStreamAnswers   = errors.New("a stream takes the subject and answers before any service")
	errNumbersUsed     = errors.New("this run has used all of its record numbers")
)

// remedies say what an error means for the route and what to do about it. All other
// errors count as a lost connection. The route keeps retrying, so it recovers once the problem is
// fixed on the server.
var remedies = []connectors.Remedy{
	{Cause: nats.ErrAuthorization, Class: connectors.ClassRetryable, Hint: "check username, password, token and tls.cert_file"},
	{Cause: nats.ErrPermissionViolation, Class: connectors.ClassRetryable, Hint: "give the user this permission"},
	{Cause: errNoService, Class: connectors.ClassConnection, Hint: "start the service that subscribes to the subject"},
	{Cause: errNoAnswer, Class: connectors.ClassConnection, Hint: "check the service, or allow it more time"},
	{Cause: errStreamAnswers, Class: connectors.ClassRetryable, Hint: "use a subject that no stream takes"},
	{Cause: nats.ErrNoResponders, Class: connectors.ClassRetryable, Hint: "start the server with JetStream, or set no_jetstream: true"},
	{Cause: jetstream.ErrJetStreamNotEnabledForAccount, Class: connectors.ClassRetryable, Hint: "enable JetStream for the account, or set no_jetstream: true"},
	{Cause: jetstream.ErrStreamNotFound, Class: connectors.ClassRetryable, Hint: "create the stream, or correct its name"},
	{Cause: jetstream.ErrNoStreamResponse, Class: connectors.ClassRetryable, Hint: "check that the stream still exists and takes the subject"},
	{Cause: errStreamFull, Class: connectors.ClassRetryable, Hint: "it is probably full: read it, or raise its limits"},
	{Cause: errSubjectNotTaken, Class: connectors.ClassRetryable, Hint: "add the subject to the stream"},
	{Cause: errShortWindow, Class: connectors.ClassRetryable, Hint: "raise the duplicate window of the stream, or lower duplicate_window"},
	{Cause: errRetention, Class: connectors.ClassRetryable, Hint: "read it like a queue with consumer: NAME, or read a mirror with retention limits"},
	{Cause: errAckPolicy, Class: connectors.ClassRetryable, Hint: "use another name for consumer, or create it with ack policy explicit"},
	{Cause: errOtherSubject, Class: connectors.ClassRetryable, Hint: "use another name for consumer, or set stream instead of subject"},
	{Cause: errConsumerGone, Class: connectors.ClassRetryable, Hint: "the next run checks whether it was deleted"},
	{Cause: errCustomConsumer, Class: connectors.ClassRetryable, Hint: "create it again on the server"},
	{Cause: errMissed, Class: connectors.ClassRetryable, Hint: "the next run reads them again"},
	{Cause: errNumbersUsed, Class: connectors.ClassRetryable, Hint: "the next run continues"},
	{Cause: nats.ErrMaxPayload, Class: connectors.ClassData, Hint: "the limit is max_payload of the server"},
	{Cause: jetstream.ErrStreamMessageExceedsMaximum, Class: connectors.ClassData, Hint: "the limit is max_msg_size of the stream"},
	{Cause: errLargeHeader, Class: connectors.ClassData, Hint: "all metadata together may have 64 KiB"},
	{Cause: errLooksLikeStatus, Class: connectors.ClassData, Hint: "rename the metadata"},
	{Cause: nats.ErrBadHeaderMsg, Class: connectors.ClassData, Hint: "rename the metadata: a header name has only letters, digits and some signs"},
}

// wrapError adds the operation, the class and a hint to an error.
func (c *client) wrapError(operation string, err error) error {
	err = fmt.Errorf("route %s: nats: %s: %w", c.spec.Name, operation, err)
	if known, ok := errors.AsType[*connectors.Error](err); ok && !errors.Is(err, context.Canceled) && !errors.Is(err, connectors.ErrGap) {
		return &connectors.Error{Class: known.Class, Err: err}
	}

	return connectors.Explain(err, remedies)
}

// wrapError prefers the reason why the connection ended to the errors that this caused.
func (c *connection) wrapError(operation string, err error) error {
	if c.IsClosed() {
		err = fmt.Errorf("connection closed: %w", cmp.Or(c.LastError(), err))
	}

	return c.client.wrapError(operation, err)
}
