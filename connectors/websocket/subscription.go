package websocket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/coder/websocket"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// keptBytes is the size of the largest buffer that is used for another message.
const keptBytes = 16 << 10

var errSilent = errors.New("the server has sent nothing for ping_interval, not even an answer to a ping")

// subscription is one connection to a feed.
type subscription struct {
	conn   *websocket.Conn
	config *Config
	// isHeard is set by any sign of life. Nobody reads those while isHeld.
	isHeard, isHeld atomic.Bool
}

// subscribe connects to a feed and sends the opening messages. The caller must call read.
func subscribe(ctx context.Context, to server) (_ *subscription, err error) {
	s := &subscription{config: to.config}
	if s.conn, err = to.dial(ctx, func() { s.isHeard.Store(true) }); err != nil {
		return nil, err
	}

	s.conn.SetReadLimit(-1) // readMessage has the limit

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	for i, text := range to.config.OpeningMessages {
		if err := s.conn.Write(ctx, websocket.MessageText, []byte(text)); err != nil {
			_ = s.conn.CloseNow()
			return nil, connectors.Connection(fmt.Errorf("route %s: websocket: send opening message %d: %w", to.spec.Name, i+1, err))
		}
	}

	return s, nil
}

// read passes on messages until the connection or ctx ends. It closes the connection, and returns the reason.
func (s *subscription) read(ctx context.Context, limit int64, enqueue func(*feedMessage) error) (err error) {
	ctx, end := context.WithCancelCause(ctx)
	var pings panics.WaitGroup
	defer pings.Wait()
	defer end(nil)

	pings.Go(func() {
		defer s.conn.CloseNow()

		end(s.pingLoop(ctx))
	})

	for err == nil {
		m := feedMessages.Get().(*feedMessage)
		if err = s.readMessage(m, limit); err == nil {
			s.isHeld.Store(true)
			err = enqueue(m)
			s.isHeard.Store(true)
			s.isHeld.Store(false)
		}
	}

	end(err)

	return context.Cause(ctx)
}

// readMessage reads a text or binary message. One that is too large becomes a bad record without a payload.
func (s *subscription) readMessage(m *feedMessage, limit int64) error {
	_, body, err := s.conn.Reader(context.Background()) // a context that can end would cost allocations
	payload, size := m.Payload[:0], int64(0)

	for err == nil {
		if size > limit {
			payload = payload[:0]
		}

		var n int
		payload = slices.Grow(payload, 512)
		n, err = body.Read(payload[len(payload):cap(payload)])
		payload, size = payload[:len(payload)+n], size+int64(n)
		s.isHeard.Store(true)
	}

	if body == nil || !errors.Is(err, io.EOF) {
		return err
	}

	if m.Payload, m.Err = payload, nil; size > limit {
		m.Payload, m.Err = nil, fmt.Errorf("message of %d bytes is larger than max_record_bytes %d", size, limit)
	}

	return nil
}

// pingLoop returns when the connection is dead. It also pings while the route is slow, so that the server keeps
// the connection. A ping_message doesn't replace the ping of the protocol, since not all servers answer it.
func (s *subscription) pingLoop(ctx context.Context) error {
	_ = wait.Sleep(ctx, s.config.PingInterval)

	for ctx.Err() == nil {
		s.isHeard.Store(false)

		// A failed write needs no handling: read gets the reason, or nothing is heard.
		round, cancel := context.WithTimeout(ctx, s.config.PingInterval)
		if text := s.config.PingMessage; text != "" {
			_ = s.conn.Write(round, websocket.MessageText, []byte(text))
		}

		_ = s.conn.Ping(round)
		<-round.Done()
		cancel()

		if !s.isHeld.Load() && !s.isHeard.Load() {
			return errSilent
		}
	}

	return ctx.Err()
}
