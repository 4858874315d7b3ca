package mqtt

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/dial/buffered"
	"github.com/mqbridge/mqb/route"
)

const (
	// answerTimeout is how long we wait for an answer from the broker.
	answerTimeout = 10 * time.Second
	// closeTimeout limits how long a graceful close may take.
	closeTimeout = time.Second
)

var (
	errMetadata = errors.New("the metadata do not fit into a message")
	errLost     = errors.New("connection lost")
	errNoAnswer = fmt.Errorf("no answer after %v", answerTimeout)
)

// refusal is a reason code of the broker that means failure.
type refusal struct {
	code byte
	text string // of the broker
}

func (e *refusal) Error() string {
	text := cmp.Or(e.text, remedies[e.code].text, "no reason given")
	return fmt.Sprintf("the broker refused: %s (reason code 0x%02X)", text, e.code)
}

// remedies say what a reason code means for the route, and what to do about it. The route keeps
// retrying, so it recovers once the problem is fixed at the broker.
var remedies = map[byte]struct {
	text  string
	class connectors.Class
	hint  string
}{
	packets.ConnackUnsupportedProtocolVersion: {"unsupported protocol version", connectors.ClassRetryable, "set protocol: v3"},
	packets.ConnackInvalidClientID:            {"invalid client id", connectors.ClassRetryable, "set another client_id"},
	packets.ConnackBadUsernameOrPassword:      {"bad user name or password", connectors.ClassRetryable, "check username and password"},
	packets.ConnackNotAuthorized:              {"not authorized", connectors.ClassRetryable, "check username, password and the access rules of the broker"},
	packets.ConnackServerUnavailable:          {"server unavailable", connectors.ClassRetryable, ""},
	packets.DisconnectServerShuttingDown:      {"shutting down", connectors.ClassConnection, ""},
	packets.DisconnectSessionTakenOver:        {"another client has taken over the session", connectors.ClassRetryable, "give each client a client_id of its own"},
	packets.PubackTopicNameInvalid:            {"invalid topic", connectors.ClassRetryable, "correct the topic"},
	packets.DisconnectPacketTooLarge:          {"message too large", connectors.ClassData, "raise the limit of the broker"},
	packets.PubackQuotaExceeded:               {"quota exceeded", connectors.ClassRetryable, "the broker is full: read its queues, or raise its limits"},
	packets.PubackPayloadFormatInvalid:        {"invalid payload", connectors.ClassData, ""},
}

// client is what a source and a sink have in common.
type client struct {
	config *Config
	spec   *route.Spec
}

// connection is a connection to the broker. It never reconnects: each run has its own, so no run has to
// know what a reconnect lost or repeated.
type connection struct {
	*paho.Client
	conn    net.Conn       // as the client library sees it
	stream  *buffered.Conn // below conn
	socket  net.Conn
	session *session
	due     atomic.Int64 // see gatheringConn
	greeting
	// reason returns why the connection has ended.
	reason func() error
}

// greeting is what the broker said about itself and the session.
type greeting struct {
	resumed   bool // the broker had the session
	maxPacket int
	// maxUnanswered is how many messages the broker accepts before it has answered the first one.
	maxUnanswered int
}

// connect opens a connection within the access rules of the node. receive gets the messages; it is nil
// for a client that only publishes, whose session ends with the connection.
func (c *client) connect(ctx context.Context, id string, receive func(*packets.Publish)) (*connection, error) {
	operation := "connect to " + route.MaskURL(c.config.URL)
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	server, err := c.config.server()
	if err != nil {
		return nil, connectors.Permanent(errors.New("mqtt: invalid url"), "")
	}

	conn := new(connection)
	if err := c.dial(ctx, conn, server); err != nil {
		return nil, c.wrapError(operation, err)
	}

	conn.session = newSession(conn.conn, &conn.due, receive, c.config.DelayedAck)

	defer context.AfterFunc(ctx, conn.abort)()
	ended := make(chan error, 1)
	report := func(err error) {
		if errors.Is(err, net.ErrClosed) {
			return // This is only a consequence of another error.
		}

		select {
		case ended <- err:
		default:
		}
	}
	conn.Client = paho.NewClient(paho.ClientConfig{
		Conn:               conn.conn,
		Session:            conn.session,
		PacketTimeout:      time.Hour, // We apply our own timeouts.
		OnClientError:      report,
		OnServerDisconnect: func(d *paho.Disconnect) { report(&refusal{code: d.ReasonCode}) },
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(m paho.PublishReceived) (bool, error) {
			if receive != nil {
				receive(m.Packet.Packet())
			}

			return true, nil
		}},
	})
	conn.reason = sync.OnceValue(func() error {
		select {
		case err := <-ended:
			return fmt.Errorf("%w: %w", errLost, err)
		case <-time.After(closeTimeout):
			return errLost
		}
	})

	answer, err := conn.Connect(ctx, c.newConnect(server, id, receive != nil))
	switch {
	case answer != nil && answer.ReasonCode >= packets.ConnackUnspecifiedError:
		err = &refusal{code: answer.ReasonCode}
	case err == nil:
		conn.greeting = greeting{resumed: answer.SessionPresent, maxPacket: maxPacket, maxUnanswered: maxUnanswered}
		if limits := answer.Properties; limits != nil && limits.MaximumPacketSize != nil {
			conn.maxPacket = min(maxPacket, int(*limits.MaximumPacketSize))
		}

		if limits := answer.Properties; limits != nil && limits.ReceiveMaximum != nil {
			conn.maxUnanswered = min(maxUnanswered, int(*limits.ReceiveMaximum))
		}

		if c.config.isVersion3() && c.config.QoS == 2 {
			conn.maxUnanswered = maxUnansweredQoS2
		}

		return conn, nil
	}

	_ = conn.session.Close()
	return nil, c.wrapError(operation, err)
}

// dial opens the socket, and speaks TLS if the configuration asks for it.
func (c *client) dial(ctx context.Context, conn *connection, server server) (err error) {
	dialer := access.Dialer{Rules: c.spec.Access}
	if conn.socket, err = dialer.DialContext(ctx, "tcp", server.address); err != nil {
		return err
	}

	conn.socket = acknowledgePromptly(conn.socket)
	conn.conn = &gatheringConn{Conn: conn.socket, due: &conn.due}
	if server.secure {
		settings, err := c.config.TLS.Client(c.spec.Access)
		if err != nil {
			_ = conn.socket.Close()
			return err
		}

		settings.ServerName, _, _ = net.SplitHostPort(server.address)
		secured := tls.Client(conn.conn, settings)
		if err := secured.HandshakeContext(ctx); err != nil {
			_ = conn.socket.Close()
			return err
		}

		conn.conn = secured
	}

	conn.stream = buffered.New(conn.conn)
	conn.conn = conn.stream
	if c.config.isVersion3() {
		conn.conn = translate(conn.conn)
	}

	conn.conn = packets.NewThreadSafeConn(conn.conn)
	return nil
}

func (c *client) newConnect(server server, id string, isInput bool) *paho.Connect {
	connect := &paho.Connect{ClientID: id, KeepAlive: uint16(c.config.KeepAliveSeconds), CleanStart: true, Properties: new(paho.ConnectProperties)}
	if server.username != "" {
		connect.UsernameFlag, connect.Username = true, server.username
		connect.PasswordFlag, connect.Password = server.password != "", []byte(server.password)
	}

	if isInput {
		expiry, inflight := uint32(c.config.SessionExpiry), uint16(c.config.MaxInflight)
		connect.CleanStart = c.config.CleanSession
		connect.Properties.ReceiveMaximum = &inflight
		if !c.config.CleanSession {
			connect.Properties.SessionExpiryInterval = &expiry
		}
	}

	return connect
}

// randomID returns a client id that nobody else has.
func (c *client) randomID() string {
	name := cmp.Or(c.config.ClientID, "mqb-"+c.spec.Name)
	return name + "-" + rand.Text()[:12]
}

// abort ends the connection at once. All blocked calls return.
func (c *connection) abort() { _ = c.socket.Close() }

// close closes the connection gracefully, if the broker responds in time. It waits until the broker
// has ended it: a client that takes over the session at once would overtake our last acknowledgements.
func (c *connection) close() {
	_ = c.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	if _, err := new(packets.Disconnect).WriteTo(c.conn); err == nil {
		select {
		case <-c.Done():
		case <-time.After(closeTimeout):
		}
	}

	_ = c.Disconnect(&paho.Disconnect{})
	_ = c.session.Close()
}

// isLost reports whether the connection has ended.
func (c *connection) isLost() bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}
