package amqp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/dial/buffered"
	"github.com/mqbridge/mqb/internal/logging"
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

// connection is a connection with one channel. Each run has its own: the server blocks whole
// connections, and an error on a channel must not end other runs. It never reconnects.
type connection struct {
	*amqp091.Connection
	channel *amqp091.Channel
	socket  net.Conn
	stream  *buffered.Conn              // above the socket, below TLS
	blocked atomic.Pointer[string]      // why the server accepts no messages
	log     atomic.Pointer[slog.Logger] // of the writer, if there is one
	// reason returns why the channel was closed.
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
	if conn.channel, err = conn.Channel(); err != nil {
		conn.abort()
		return nil, c.wrapError(operation, err)
	}

	closed := conn.channel.NotifyClose(make(chan *amqp091.Error, 1))
	conn.reason = sync.OnceValue(func() error {
		if err := <-closed; err != nil {
			return err
		}

		return amqp091.ErrClosed
	})
	return conn, nil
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

// ask runs a request on a channel of its own, since the server closes the channel of a refused one.
func (c *connection) ask(request func(channel *amqp091.Channel) error) error {
	channel, err := c.Channel()
	if err != nil {
		return err
	}

	defer channel.Close()
	return request(channel)
}

func (c *connection) findQueue(name string) error {
	return c.ask(func(channel *amqp091.Channel) error {
		_, err := channel.QueueDeclarePassive(name, false, false, false, false, nil)
		return err
	})
}

func (c *connection) findExchange(name string) error {
	return c.ask(func(channel *amqp091.Channel) error {
		return channel.ExchangeDeclarePassive(name, amqp091.ExchangeDirect, true, false, false, false, nil)
	})
}

// ensureQueue creates a missing queue. An existing one may have any type and settings.
func (c *client) ensureQueue(conn *connection, log *slog.Logger) error {
	err := conn.findQueue(c.config.Queue)
	if hasCode(err, amqp091.NotFound) {
		log.Info("amqp: creating the queue, which does not exist", "queue", c.config.Queue)
		err = conn.ask(func(channel *amqp091.Channel) error {
			_, err := channel.QueueDeclare(c.config.Queue, !c.config.NoPersistence, false, false, false, nil)
			return err
		})
	}

	return err
}

var (
	errNoRoute      = errors.New("no queue takes the messages")
	errQueueFull    = errors.New("the queue refused the message")
	errQueueDeleted = errors.New("the queue was deleted")
	errBlocked      = errors.New("the server accepts no messages")
	errMetadata     = errors.New("the metadata do not fit into a message")
)

// remedies say what to do about an error. The route keeps retrying, so it recovers once the problem is
// fixed on the server.
var remedies = []connectors.Remedy{
	{Cause: errNoRoute, Class: connectors.ClassRetryable, Hint: "bind a queue to the exchange, with this routing key"},
	{Cause: errQueueFull, Class: connectors.ClassRetryable, Hint: "it is probably full: read it, or raise its limits"},
	{Cause: errQueueDeleted, Class: connectors.ClassRetryable, Hint: "the route creates it again, unless no_declare_queue is set"},
	{Cause: errBlocked, Class: connectors.ClassRetryable, Hint: "free memory or disk space on the server"},
	{Cause: errMetadata, Class: connectors.ClassData, Hint: "names and ids have at most 255 bytes, all headers together about 128 KiB"},
	{Cause: code(amqp091.AccessRefused), Class: connectors.ClassRetryable, Hint: "check username, password and the permissions of the user"},
	{Cause: code(amqp091.NotAllowed), Class: connectors.ClassRetryable, Hint: "check the virtual host at the end of url, and the permissions of the user"},
	{Cause: code(amqp091.NotFound), Class: connectors.ClassRetryable, Hint: "create it, or correct its name"},
	{Cause: code(amqp091.ResourceLocked), Class: connectors.ClassRetryable, Hint: "another connection uses the queue exclusively"},
	{Cause: code(amqp091.PreconditionFailed), Class: connectors.ClassRetryable},
}

// code matches answers of the server with this code.
type code int

func (c code) Error() string { return fmt.Sprint("code ", int(c)) }

// hasCode reports whether the server answered with this code.
func hasCode(err error, code int) bool {
	var answer *amqp091.Error
	return errors.As(err, &answer) && answer.Code == code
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
