//go:build servers

package mqtt

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// WatchWriters passes each writer of a sink to opened.
func WatchWriters(s connectors.Sink, opened func(connectors.Writer)) connectors.Sink {
	watched := s.(*connectors.ConnectionSink[*connection])
	open := watched.OpenWriter
	watched.OpenWriter = func(ctx context.Context, conn *connection, claim connectors.Claim) (connectors.Writer, error) {
		w, err := open(ctx, conn, claim)
		opened(w)
		return w, err
	}

	return watched
}

// SetAnswerTimeout changes how long a writer waits for the broker.
func SetAnswerTimeout(w connectors.Writer, limit time.Duration) { w.(*writer).flight.timeout = limit }

// AwaitLoss waits until a writer's connection has ended.
func AwaitLoss(w connectors.Writer) { <-w.(*writer).flight.conn.Done() }
