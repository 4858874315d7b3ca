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
	"github.com/mqbridge/mqb/internal/dial/buffered"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

const (
	// answerTimeout is how long we wait for an answer from the broker.
	answerTimeout = 10 * time.Second
	// closeTimeout limits how long a graceful close may take.
	closeTimeout = time.Second
)

var (
	errLost     = errors.New("connection lost")
	errNoAnswer = fmt.Errorf("no answer after %v", answerTimeout)
)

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

// connect opens a connection within the access rules of the node. receiver gets the messages; it is nil
// for a client that only publishes, whose session ends with the connection.
func (c *client) connect(ctx context.Context, id string, receiver *consumer) (*connection, error) {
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

	conn.session = newSession(conn.conn, &conn.due, c.config.DelayedAck)
	if receiver != nil && !receiver.isFaithful {
		conn.session.shortcut = receiver.receive
	}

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
		OnServerDisconnect: func(d *paho.Disconnect) { report(newRefusal(d.ReasonCode, d.Packet().Properties)) },
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(m paho.PublishReceived) (bool, error) {
			if receiver != nil {
				receiver.receive(m.Packet.Packet())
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

	answer, err := conn.Connect(ctx, c.newConnect(server, id, receiver != nil))
	switch {
	case answer != nil && answer.ReasonCode >= packets.ConnackUnspecifiedError:
		err = &refusal{answer.ReasonCode, answer.Properties.ReasonString}
	case err == nil:
		conn.greeting = c.config.newGreeting(answer)
		return conn, nil
	}

	_ = conn.session.Close()
	return nil, c.wrapError(operation, err)
}

// connectAsGuest opens a connection that only publishes, and disturbs no session. With exact_client_id,
// the caller must have the turn of its sharedSink.
func (c *client) connectAsGuest(ctx context.Context) (*connection, error) {
	if c.config.ExactClientID {
		return c.connect(ctx, c.config.ClientID, nil)
	}

	return c.connect(ctx, c.randomID(), nil)
}

// connectChecked is connectAsGuest for a broker that must support the settings.
func (c *client) connectChecked(ctx context.Context) (*connection, error) {
	conn, err := c.connectAsGuest(ctx)
	if err != nil {
		return nil, err
	}

	if err := c.checkQoS(conn.limits); err != nil {
		conn.close()
		return nil, err
	}

	return conn, nil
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
	connect := &paho.Connect{ClientID: id, KeepAlive: uint16(c.config.KeepAliveSeconds), CleanStart: true, Properties: &paho.ConnectProperties{RequestProblemInfo: true}}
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
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()

	_ = c.disconnect(ctx)
	_ = c.Disconnect(&paho.Disconnect{})
	_ = c.session.Close()
}

// disconnect asks the broker to end the connection, and waits until it has.
func (c *connection) disconnect(ctx context.Context) error {
	_ = c.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	if _, err := new(packets.Disconnect).WriteTo(c.conn); err != nil {
		return err
	}

	select {
	case <-c.Done():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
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
