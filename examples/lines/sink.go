package lines

import (
	"bytes"
	"context"
	"errors"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

func newSink(c client) connectors.Sink {
	return &connectors.ConnectionSink[*connection]{
		Connect:    c.connect,
		Disconnect: func(conn *connection) { _ = conn.Close() },
		OpenWriter: func(ctx context.Context, conn *connection, claim connectors.Claim) (connectors.Writer, error) {
			return writer{conn, claim}, conn.logIn(ctx, "", claim.Log)
		},
	}
}

type writer struct {
	*connection
	claim connectors.Claim
}

var _ connectors.PlainWriter = writer{}

// Write names the bad messages in a RowsError, and writes all others.
func (w writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	var refused connectors.RowsError
	for ; i < j; i++ {
		if err := w.claim.Gate(); err != nil {
			return err // another node may own the partition by now
		}

		if bytes.ContainsRune(batch.Payload(i), '\n') {
			refused.Add(i, errors.New("the payload has several lines"))
		} else if err := w.send(ctx, batch.Payload(i)); err != nil {
			return err
		}
	}

	return refused.AsError()
}
