package websocket

import (
	"context"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

type sink struct{ server }

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	conn, err := s.dial(ctx, func() {})
	return prepared{s, conn}, err
}

type prepared struct {
	*sink
	conn *websocket.Conn
}

// Session implements connectors.Prepared.
func (prepared) Session() string { return "" }

// Close implements connectors.Prepared.
func (p prepared) Close() error { return p.conn.CloseNow() }

// Open implements connectors.Prepared.
func (p prepared) Open(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	return newWriter(p.sink, p.conn, claim.Gate), nil
}

// writer is a connectors.PlainWriter.
type writer struct {
	*sink
	conn *websocket.Conn
	gate func() error
	lost chan struct{} // closed with the connection
	// reason says why the connection has ended. It is valid after lost.
	reason error
	// patience is how long the server may take to accept a message.
	patience time.Duration
}

func newWriter(s *sink, conn *websocket.Conn, gate func() error) *writer {
	w := &writer{sink: s, conn: conn, gate: gate, lost: make(chan struct{}), patience: messageTimeout}
	go w.discardAnswers()
	return w
}

// discardAnswers reads and drops the server's messages. Without a reader, pings and close frames wouldn't be handled.
func (w *writer) discardAnswers() {
	defer close(w.lost)
	defer panics.Recover(func(bug error) { w.reason = bug })

	w.conn.SetReadLimit(-1)
	for {
		_, answer, err := w.conn.Reader(context.Background())
		if err == nil {
			_, err = io.Copy(io.Discard, answer)
		}

		if err != nil {
			w.reason = err
			return
		}
	}
}

// Write sends messages [i, j).
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	if err := w.gate(); err != nil {
		return err
	}

	for ; i < j && !wait.IsClosed(w.lost); i++ {
		limited, cancel := context.WithTimeout(ctx, w.patience)
		err := w.conn.Write(limited, frameType(batch.Payload(i)), batch.Payload(i))
		cancel()
		if err != nil && !wait.IsClosed(w.lost) {
			return connectors.Connection(fmt.Errorf("route %s: websocket: write: %w", w.spec.Name, err))
		}
	}

	select {
	case <-w.lost:
		return connectors.Connection(fmt.Errorf("route %s: websocket: the server closed the connection: %w", w.spec.Name, w.reason))
	default:
		return nil
	}
}

// Close implements connectors.Writer. It sends what is still in the socket.
func (w *writer) Close() error {
	err := w.conn.Close(websocket.StatusNormalClosure, "")
	<-w.lost
	return err
}

// frameType returns the text type if the payload is valid in a text frame, and the binary type otherwise.
func frameType(payload []byte) websocket.MessageType {
	if utf8.Valid(payload) {
		return websocket.MessageText
	}

	return websocket.MessageBinary
}
