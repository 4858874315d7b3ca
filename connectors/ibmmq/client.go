package ibmmq

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

const (
	// answerTimeout is how long we wait for an answer from the queue manager.
	answerTimeout = 10 * time.Second
	// idleTimeout is how long a connection may be silent before it counts as lost.
	idleTimeout = 20 * time.Second
	// closeTimeout limits how long a graceful close may take.
	closeTimeout = time.Second
	// linkName begins the name of each link.
	linkName = "mqb"
	// maxClientName leaves room in a client id, which has at most 256 characters.
	maxClientName = 200
)

// client is what a source and a sink have in common.
type client struct {
	config *Config
	spec   *route.Spec
}

// connection is a connection with one session, since IBM MQ allows no more. It never reconnects.
type connection struct {
	*amqp.Conn
	session *amqp.Session
	socket  net.Conn
}

// connect opens a connection within the access rules of the node.
func (c *client) connect(ctx context.Context) (*connection, error) {
	socket, address, err := c.dial(ctx)
	if err != nil {
		return nil, c.wrapError("connect to "+route.MaskURL(c.config.URL), err)
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	conn, err := c.login(ctx, socket, address)
	if err != nil {
		_ = socket.Close()
		return nil, c.wrapError("connect to "+address, err)
	}

	return conn, nil
}

// dial connects to the first address that answers.
func (c *client) dial(ctx context.Context) (socket net.Conn, address string, err error) {
	addresses, _, err := c.config.addresses()
	dialer := access.Dialer{Dialer: net.Dialer{Timeout: answerTimeout / time.Duration(max(1, len(addresses)))}, Rules: c.spec.Access}
	for _, address := range addresses {
		if socket, err = dialer.DialContext(ctx, "tcp", address); err == nil {
			return socket, address, nil
		}
	}

	return nil, "", err
}

func (c *client) login(ctx context.Context, socket net.Conn, address string) (*connection, error) {
	stream := socket
	if _, secure, _ := c.config.addresses(); secure || c.config.TLS.Given() || c.config.TLS.CipherSpec != "" {
		settings, err := c.config.TLS.Client(c.spec.Access)
		if err != nil {
			return nil, err
		}

		settings.ServerName, _, _ = net.SplitHostPort(address)
		secured := tls.Client(socket, settings)
		if err := secured.HandshakeContext(ctx); err != nil {
			return nil, err
		}

		stream = secured
	}

	options := &amqp.ConnOptions{ContainerID: c.newClientID(), IdleTimeout: idleTimeout, WriteTimeout: answerTimeout, SASLType: amqp.SASLTypeAnonymous()}
	if c.config.Username != "" {
		options.SASLType = amqp.SASLTypePlain(c.config.Username, c.config.Password)
	}

	conn, err := amqp.NewConn(ctx, &opaqueConn{Conn: stream, reader: bufio.NewReader(stream)}, options)
	if errors.Is(err, context.DeadlineExceeded) {
		err = errNoAnswer
	}

	if err != nil {
		return nil, fmt.Errorf("%w: %w", errLogin, err)
	}

	out := &connection{Conn: conn, socket: socket}
	if out.session, err = conn.NewSession(ctx, nil); err != nil {
		out.abort()
		return nil, err
	}

	return out, nil
}

// newClientID returns an id in the characters that IBM MQ accepts. It is unique, because a queue
// manager disconnects the other client with the same id.
func (c *client) newClientID() string {
	name := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' || r >= 'A' && r <= 'Z' || r >= 'a' && r <= 'z' {
			return r
		}

		return '_'
	}, c.spec.Name)
	return "mqb/" + name[:min(len(name), maxClientName)] + "/" + rand.Text()
}

// abort ends the connection at once. All blocked calls return.
func (c *connection) abort() { _ = c.socket.Close() }

// close closes the connection gracefully, if the queue manager answers soon. It returns unacknowledged
// messages to their queue.
func (c *connection) close() {
	defer time.AfterFunc(closeTimeout, c.abort).Stop()
	_ = c.Conn.Close()
}

// isClosed reports whether the connection has ended.
func (c *connection) isClosed() bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

func (c *client) describeTarget() string {
	kind, name := c.config.target()
	return kind + " " + name
}

var (
	errLogin    = errors.New("login failed")
	errNoAnswer = fmt.Errorf("no answer after %v", answerTimeout)
	errNoCredit = errors.New("the queue manager accepts no messages")
	errRejected = errors.New("the queue manager refused the message")
	// errReturned stands for the outcomes released and modified, and for an unknown one.
	errReturned = errors.New("the queue manager has not taken the message")
)

// The error conditions of AMQP 1.0, by what they are about. If the queue manager rejects a message with
// another one, other messages show who is at fault.
var (
	ofMessage     = []amqp.ErrCond{amqp.ErrCondMessageSizeExceeded, amqp.ErrCondDecodeError, amqp.ErrCondInvalidField}
	ofDestination = []amqp.ErrCond{amqp.ErrCondNotFound, amqp.ErrCondResourceDeleted, amqp.ErrCondUnauthorizedAccess}
	ofServer      = []amqp.ErrCond{amqp.ErrCondResourceLimitExceeded, amqp.ErrCondResourceLocked, amqp.ErrCondTransferLimitExceeded, amqp.ErrCondIllegalState}
)

func isAny(err error, conditions []amqp.ErrCond) bool {
	return slices.ContainsFunc(conditions, func(c amqp.ErrCond) bool { return errors.Is(err, condition(c)) })
}

func blamesMessage(err error) bool { return isAny(err, ofMessage) }

// remedies say what to do about an error. The route waits, so it recovers once the problem is fixed on the
// queue manager. Only a writer can tell that a message is at fault.
var remedies = []connectors.Remedy{
	{Cause: errLogin, Class: connectors.ClassConnection, Hint: "check username and password, and that the port is that of an AMQP channel"},
	{Cause: errNoCredit, Class: connectors.ClassConnection, Hint: "the queue or the disk is probably full: read the queue, or raise its MAXDEPTH"},
	{Cause: condition(amqp.ErrCondResourceLimitExceeded), Class: connectors.ClassConnection, Hint: "the queue or the disk is probably full: read the queue, or raise its MAXDEPTH"},
	{Cause: condition(amqp.ErrCondNotFound), Class: connectors.ClassConnection, Hint: "define it on the queue manager, or correct its name"},
	{Cause: condition(amqp.ErrCondResourceDeleted), Class: connectors.ClassConnection, Hint: "define it again"},
	{Cause: condition(amqp.ErrCondUnauthorizedAccess), Class: connectors.ClassConnection, Hint: "give the user the authority to use it"},
	{Cause: condition(amqp.ErrCondMessageSizeExceeded), Class: connectors.ClassConnection, Hint: "raise MAXMSGL of the queue and the channel"},
	{Cause: errReturned, Class: connectors.ClassConnection, Hint: "the error log of the queue manager has the reason"},
	{Cause: errRejected, Class: connectors.ClassConnection, Hint: "the error log of the queue manager has the reason"},
}

// condition matches answers with this code.
type condition amqp.ErrCond

func (c condition) Error() string { return string(c) }

// answerError shows only what the queue manager said.
type answerError struct {
	error
	answer *amqp.Error
}

func (e answerError) Unwrap() error { return e.error }

func (e answerError) Is(target error) bool { return target == condition(e.answer.Condition) }

func (e answerError) Error() string {
	return strings.TrimSpace(e.answer.Description + " [" + strings.TrimPrefix(string(e.answer.Condition), "amqp:") + "]")
}

// wrapError adds the operation, the class and a hint to an error.
func (c *client) wrapError(operation string, err error) error {
	if answer, ok := errors.AsType[*amqp.Error](err); ok && answer != nil {
		err = answerError{err, answer}
	} else if _, ok := errors.AsType[*amqp.ConnError](err); ok {
		err = fmt.Errorf("connection lost: %w", err)
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = errNoAnswer
	}

	return connectors.Explain(fmt.Errorf("route %s: ibmmq: %s: %w", c.spec.Name, operation, err), remedies)
}

// diagnose implements connectors.Type.Diagnose.
func diagnose(err error) cause.Cause { return cause.Match(err, causes) }

var causes = []cause.Rule{
	{Err: errLogin, Kind: cause.Login},
	{Err: condition(amqp.ErrCondUnauthorizedAccess), Kind: cause.Permission},
	{Err: condition(amqp.ErrCondNotFound), Kind: cause.Missing, Object: "queue or topic"},
	{Err: condition(amqp.ErrCondResourceDeleted), Kind: cause.Missing, Object: "queue or topic"},
	{Err: condition(amqp.ErrCondResourceLimitExceeded), Kind: cause.Full},
}
