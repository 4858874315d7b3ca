package websocket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// answerTimeout is how long a client may take to accept an answer.
	answerTimeout = 10 * time.Second
	// messageTimeout is how long a message may take from its beginning to its end.
	messageTimeout = 30 * time.Second
	// pingInterval is how often a client is asked whether it is still there, even if it was
	// silent. Without an answer within answerTimeout, its connection is closed.
	pingInterval = 30 * time.Second
	// closeTimeout is how long a client of an ending run may take to accept its answers and to
	// close its connection.
	closeTimeout = 2 * time.Second
)

// client is a connection to a listening route.
type client struct {
	conn     *websocket.Conn
	hangUp   func()        // ends the connection at once
	interval time.Duration // of pings
	patience time.Duration // for the answer to a ping
	// waits counts the beginnings and ends of waits for a message. An odd number means that
	// it is waiting now.
	waits atomic.Int64

	mu      sync.Mutex
	answers [][]byte      // that wait for the client
	wake    chan struct{} // has a token if there may be answers
	// sending is held while answers are sent. A client that doesn't read its answers can't
	// send more messages.
	sending sync.Mutex
}

func newClient(conn *websocket.Conn, hangUp func()) *client {
	return &client{conn: conn, hangUp: hangUp, interval: pingInterval, patience: answerTimeout, wake: make(chan struct{}, 1)}
}

// receive returns the next message. The lease covers its memory, and must be released even after an
// error.
func (c *client) receive(ctx context.Context, bodies listen.BodyReader, lease *message.Lease) ([]byte, error) {
	c.waits.Add(1)
	_, body, err := c.conn.Reader(ctx)
	c.waits.Add(1)
	if err != nil {
		return nil, err
	}

	timer := time.AfterFunc(messageTimeout, c.hangUp)
	payload, err := bodies.Read(nil, body, lease)
	switch { // Close reads the rest of the message, since the client sees the reason only then.
	case errors.Is(err, listen.ErrTooLarge):
		_ = c.conn.Close(websocket.StatusMessageTooBig, fmt.Sprintf("the message is larger than %d bytes (max_record_bytes)", bodies.Limit))
	case errors.Is(err, listen.ErrBusy):
		_ = c.conn.Close(websocket.StatusTryAgainLater, bodies.Explain(err, "").Error())
	}

	timer.Stop()
	c.sending.Lock()
	defer c.sending.Unlock()
	return payload, err
}

// answer sends an answer later, so that a slow client doesn't hold up others.
func (c *client) answer(payload []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answers = append(c.answers, bytes.Clone(payload))
	wait.Wake(c.wake)
}

// answerLoop sends answers until the connection ends. At the end of the run, it sends the last ones
// and closes the connection.
func (c *client) answerLoop(ctx, run context.Context) {
	for {
		select {
		case <-c.wake:
			if c.sendAnswers(ctx) != nil {
				return
			}
		case <-run.Done():
			if c.sendAnswers(ctx) == nil {
				_ = c.conn.Close(websocket.StatusGoingAway, "the route has ended")
			}

			return
		case <-ctx.Done():
			return
		}
	}
}

// sendAnswers sends all answers that wait. After an error, the connection is closed.
func (c *client) sendAnswers(ctx context.Context) error {
	c.sending.Lock()
	defer c.sending.Unlock()
	for {
		c.mu.Lock()
		waiting := c.answers
		c.answers = nil
		c.mu.Unlock()
		if len(waiting) == 0 {
			return nil
		}

		for _, payload := range waiting {
			limited, cancel := context.WithTimeout(ctx, answerTimeout)
			err := c.conn.Write(limited, frameType(payload), payload)
			cancel()
			if err != nil {
				return err
			}
		}
	}
}

// pingLoop closes the connection if the client doesn't answer. While the client waits for the route,
// nobody reads its answers to pings.
func (c *client) pingLoop(ctx context.Context) {
	for range wait.Ticks(ctx, c.interval) {
		waits := c.waits.Load()
		if waits%2 == 0 {
			continue
		}

		limited, cancel := context.WithTimeout(ctx, c.patience)
		err := c.conn.Ping(limited)
		cancel()
		if err != nil && c.waits.Load() == waits {
			_ = c.conn.CloseNow()
			return
		}
	}
}
