// Package lookup answers messages with the result of a lookup_query.
package lookup

import (
	"context"
	"io"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
)

// lookupSink answers each message with the first row of lookup_query, as a JSON object. It
// writes nothing itself, and needs no record.
type lookupSink struct {
	io.Closer
	prepare func(ctx context.Context) (connectors.Prepared, error)
}

// New returns the output for a lookup_query.
func New(cfg *config.Endpoint, site connectors.Site) (connectors.Sink, error) {
	if cfg.Dialect() == dialect.Postgres {
		out, err := output.NewPostgres(cfg, site)
		if err != nil {
			return nil, err
		}

		return lookupSink{out, func(ctx context.Context) (connectors.Prepared, error) { return preparePostgres(ctx, out) }}, nil
	}

	out, err := output.NewLiteral(cfg, site)
	if err != nil {
		return nil, err
	}

	return lookupSink{out, func(ctx context.Context) (connectors.Prepared, error) { return prepareLiteral(ctx, out) }}, nil
}

// Check implements connectors.Sink.
func (s lookupSink) Check(ctx context.Context) error {
	prepared, err := s.Prepare(ctx, connectors.Partition{})
	if err != nil {
		return err
	}

	return prepared.Close()
}

// Prepare implements connectors.Sink. The server checks the query.
func (s lookupSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return s.prepare(ctx)
}

// refusedRows returns a *connectors.RowsError for the messages from i on that have an error.
func refusedRows(i int, errs []error) error {
	var bad connectors.RowsError
	for n, err := range errs {
		if err != nil {
			bad.Add(i+n, err)
		}
	}

	return bad.AsError()
}
