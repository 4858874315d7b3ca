package amqp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/buffered"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

const (
	// answerTimeout is how long we wait for an answer from the server.
	answerTimeout = 10 * time.Second
	// closeTimeout limits how long a graceful close may take.
	closeTimeout = time.Second
	// maxShortString is the longest name, id or property in the protocol.
	maxShortString = 255
)

// client is what a source and a sink have in common.
type client struct {
	config *Config
	spec   *route.Spec
}

// connection belongs to one run, since the server blocks whole connections. It never reconnects.
type connection struct {
	*amqp091.Connection
	socket  net.Conn
	stream  *buffered.Conn              // above the socket, below TLS
	blocked atomic.Pointer[string]      // why the server accepts no messages
	log     atomic.Pointer[slog.Logger] // of the writer, if there is one
	// mayOnlyPublish means that the server has refused a declaration of an output.
	mayOnlyPublish bool
}

// channel is a channel that knows why it was closed.
type channel struct {
	*amqp091.Channel
	// reason waits until the channel is closed.
	reason func() error
}

// connect opens a connection within the access rules of the node.
func (c *client) connect(ctx context.Context) (*connection, error) {
	conn := new(connection)
	interrupt := func() bool { return true }
	dialer := access.Dialer{Dialer: net.Dialer{Timeout: answerTimeout}, Rules: c.spec.Access}
	settings := amqp091.Config{
		Properties: amqp091.NewConnectionProperties(),
		Dial: func(network, address string) (_ net.Conn, err error) {
			if conn.socket, err = dialer.DialContext(ctx, network, address); err != nil {
				return nil, err
			}

			interrupt = context.AfterFunc(ctx, conn.abort)
			conn.stream = buffered.New(conn.socket)
			return conn.stream, conn.socket.SetDeadline(time.Now().Add(answerTimeout)) // The library lifts it after the login.
		},
	}
	settings.Properties.SetClientConnectionName("mqb " + c.spec.Name)
	if c.config.Username != "" {
		settings.SASL = []amqp091.Authentication{&amqp091.PlainAuth{Username: c.config.Username, Password: c.config.Password}}
	}

	operation := "connect to " + route.MaskURL(c.config.URL)
	var err error
	if settings.TLSClientConfig, err = c.config.TLS.Client(c.spec.Access); err != nil {
		return nil, c.wrapError(operation, err)
	}

	conn.Connection, err = amqp091.DialConfig(c.config.address(), settings)
	if !interrupt() && err == nil {
		err = ctx.Err()
	}

	if err != nil {
		return nil, c.wrapError(operation, err)
	}

	go conn.watchBlocked(conn.NotifyBlocked(make(chan amqp091.Blocking, 1)))
	return conn, nil
}

// Connect implements connectors.Connector.
func (c *client) Connect(ctx context.Context) error {
	conn, err := c.connect(ctx)
	if err == nil {
		conn.close()
	}

	return err
}

func (c *connection) openChannel() (*channel, error) {
	opened, err := c.Channel()
	if err != nil {
		return nil, err
	}

	closed := opened.NotifyClose(make(chan *amqp091.Error, 1))
	return &channel{opened, sync.OnceValue(func() error {
		if err := <-closed; err != nil {
			return err
		}

		return amqp091.ErrClosed
	})}, nil
}

// watchBlocked ends with the connection.
func (c *connection) watchBlocked(changes <-chan amqp091.Blocking) {
	for change := range changes {
		if change.Active {
			c.blocked.Store(&change.Reason)
			if log := c.log.Load(); log != nil {
				log.Warn("amqp: "+errBlocked.Error()+": "+change.Reason+" (free memory or disk space on the server)", logging.Stall)
			}
		} else {
			c.blocked.Store(nil)
		}
	}
}

// abort ends the connection at once. All blocked calls return.
func (c *connection) abort() { _ = c.socket.Close() }

// close closes the connection gracefully, if the server answers soon.
func (c *connection) close() {
	_ = c.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	_ = c.CloseDeadline(time.Now().Add(closeTimeout))
}

// call gives requests a time limit, and ends the connection if that passes or ctx ends. The library
// ignores contexts, and a server that sends heartbeats may still never answer.
func (c *connection) call(ctx context.Context, requests func() error) error {
	defer context.AfterFunc(ctx, c.abort)()
	watchdog := time.AfterFunc(answerTimeout, c.abort)
	err := requests()
	if isLate := !watchdog.Stop(); err != nil {
		return c.explainAbort(ctx, isLate, err)
	}

	return nil
}

// explainAbort returns why we have ended the connection, or err if we haven't.
func (c *connection) explainAbort(ctx context.Context, isLate bool, err error) error {
	isLate = isLate || errors.Is(ctx.Err(), context.DeadlineExceeded)
	switch reason := c.blocked.Load(); {
	case reason != nil && (isLate || ctx.Err() != nil):
		return fmt.Errorf("%w: %s", errBlocked, *reason)
	case isLate:
		return fmt.Errorf("no answer after %v", answerTimeout)
	case ctx.Err() != nil:
		return ctx.Err()
	}

	return err
}

// ask runs a request on a channel of its own, since the server closes the channel of a refused one.
func (c *connection) ask(ctx context.Context, request func(channel *channel) error) error {
	return c.call(ctx, func() error {
		channel, err := c.openChannel()
		if err != nil {
			return err
		}

		defer channel.Close()
		return request(channel)
	})
}

// findQueue also finds the exclusive queue of another connection, since anybody can publish to it.
func (c *connection) findQueue(ctx context.Context, name string) error {
	return c.ask(ctx, func(channel *channel) error {
		if _, err := channel.QueueDeclarePassive(name, false, false, false, false, nil); !hasCode(err, amqp091.ResourceLocked) {
			return err
		}

		return nil
	})
}

func (c *connection) findExchange(ctx context.Context, name string) error {
	return c.ask(ctx, func(channel *channel) error {
		return channel.ExchangeDeclarePassive(name, amqp091.ExchangeDirect, true, false, false, false, nil)
	})
}

// ensureQueue creates a missing queue. An existing one may have any type and settings.
func (c *client) ensureQueue(ctx context.Context, conn *connection, name string, log *slog.Logger) error {
	if err := conn.findQueue(ctx, name); !hasCode(err, amqp091.NotFound) {
		return err
	}

	var arguments amqp091.Table
	if c.config.Stream {
		arguments = amqp091.Table{amqp091.QueueTypeArg: amqp091.QueueTypeStream}
	}

	log.Info("amqp: creating the queue, which does not exist", "queue", name)
	return conn.ask(ctx, func(channel *channel) error {
		_, err := channel.QueueDeclare(name, !c.config.NoPersistence, false, false, false, arguments)
		return err
	})
}

var (
	errNoRoute         = errors.New("no queue takes the messages")
	errNoQueue         = errors.New("the queue does not exist")
	errQueueFull       = errors.New("the queue refused the message")
	errQueueDeleted    = errors.New("the queue was deleted")
	errQueueNotCreated = errors.New("the queue does not exist, and the user may not create it")
	errBlocked         = errors.New("the server accepts no messages")
	errMetadata        = errors.New("the metadata do not fit into a message")
	errNoStream        = errors.New("the queue is not a stream")
)

// remedies say what to do about an error. Trouble of the server has the class connection, like all errors
// that aren't listed: the messages wait, and the route recovers once the problem is fixed.
var remedies = []connectors.Remedy{
	{Cause: errNoRoute, Class: connectors.ClassConnection, Hint: "bind a queue to the exchange, with this routing key"},
	{Cause: errNoQueue, Class: connectors.ClassConnection, Hint: "create it, or remove no_declare_queue"},
	{Cause: errQueueFull, Class: connectors.ClassConnection, Hint: "it is probably full: read it, or raise its limits"},
	{Cause: errQueueDeleted, Class: connectors.ClassConnection, Hint: "the route creates it again, unless no_declare_queue is set"},
	{Cause: errQueueNotCreated, Class: connectors.ClassConnection, Hint: "create it as another user, or correct its name"},
	{Cause: errBlocked, Class: connectors.ClassConnection, Hint: "free memory or disk space on the server"},
	{Cause: errMetadata, Class: connectors.ClassData, Hint: "names and ids have at most 255 bytes, all headers together about 128 KiB"},
	{Cause: errNoStream, Class: connectors.ClassPermanent, Hint: "remove stream: true"},
	{Cause: code(amqp091.AccessRefused), Class: connectors.ClassConnection, Hint: "check username, password and the permissions of the user"},
	{Cause: code(amqp091.NotAllowed), Class: connectors.ClassConnection, Hint: "check the virtual host at the end of url, and the permissions of the user"},
	{Cause: code(amqp091.NotFound), Class: connectors.ClassConnection, Hint: "create it, or correct its name"},
	{Cause: code(amqp091.ResourceLocked), Class: connectors.ClassConnection, Hint: "another connection uses the queue exclusively"},
}

// code matches answers of the server with this code.
type code int

func (c code) Error() string { return fmt.Sprint("code ", int(c)) }

// hasCode reports whether the server answered with this code.
func hasCode(err error, code int) bool {
	var answer *amqp091.Error
	return errors.As(err, &answer) && answer.Code == code
}

// failedPrecondition returns the text of an answer with the code 406, or "". The server has that one code
// for many causes, so only the text tells them apart.
func failedPrecondition(err error) string {
	if answer, ok := errors.AsType[*amqp091.Error](err); ok && answer.Code == amqp091.PreconditionFailed {
		return answer.Reason
	}

	return ""
}

// refusesArgument reports whether the type of a queue doesn't know an argument.
func refusesArgument(err error, name string) bool {
	return strings.Contains(failedPrecondition(err), "invalid arg '"+name+"'")
}

// serverError shows only the text of an answer.
type serverError struct{ answer *amqp091.Error }

func (e serverError) Unwrap() error { return e.answer }

func (e serverError) Is(target error) bool { return target == code(e.answer.Code) }

func (e serverError) Error() string {
	if !e.answer.Server && e.answer.Code == amqp091.FrameError {
		return "connection lost: " + e.answer.Reason
	}

	return e.answer.Reason
}

// wrapError adds the operation, the class and a hint to an error.
func (c *client) wrapError(operation string, err error) error {
	if answer, ok := errors.AsType[*amqp091.Error](err); ok {
		err = serverError{answer}
	}

	return connectors.Explain(fmt.Errorf("route %s: amqp: %s: %w", c.spec.Name, operation, err), remedies)
}

// diagnose implements connectors.Type.Diagnose.
func diagnose(err error) cause.Cause {
	// Both have the code of a missing permission.
	if errors.Is(err, amqp091.ErrCredentials) || errors.Is(err, amqp091.ErrSASL) {
		return cause.Cause{Kind: cause.Login}
	}

	return cause.Match(err, causes)
}

var causes = []cause.Rule{
	{Err: errNoQueue, Kind: cause.Missing, Object: "queue"},
	{Err: errQueueDeleted, Kind: cause.Missing, Object: "queue"},
	{Err: errQueueNotCreated, Kind: cause.Missing, Object: "queue"},
	{Err: errBlocked, Kind: cause.Full},
	{Err: code(amqp091.AccessRefused), Kind: cause.Permission},
	{Err: code(amqp091.NotFound), Kind: cause.Missing, Object: "queue or exchange"},
	{Err: code(amqp091.ResourceLocked), Kind: cause.Locked, Object: "queue"},
}
