// Package output connects to the database of a sink, a lookup or a dlq, and explains its errors.
package output

import (
	"fmt"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/route"
)

// Output is the database of an output, of any kind.
type Output struct {
	Config  *config.Endpoint
	Spec    *route.Spec
	Dialect dialect.Dialect
	Scope   *connectors.Scope
	// CommitTimeout is 0 if the driver limits each statement itself.
	CommitTimeout time.Duration

	hint func(err error) string
}

// WrapError adds the class, the route and the operation to an error.
func (o *Output) WrapError(op string, err error) error {
	if err == nil {
		return nil
	}

	wrapped := fmt.Errorf("route %s: %s: %s: %w", o.Spec.Name, o.Dialect, op, WithDetail(postgres.ShortenConnectError(err)))
	switch o.Dialect.Classify(err) {
	case connectors.ClassConnection:
		return connectors.Connection(wrapped)
	case connectors.ClassPermanent, connectors.ClassData:
		return connectors.Permanent(wrapped, o.hint(err))
	case connectors.ClassSuspect:
		return fmt.Errorf("%w: %w", connectors.ErrSuspect, wrapped)
	}

	return wrapped
}

// StatementBytes is the size of an INSERT, which has as many rows as fit. Larger ones save
// nothing, and the driver of MySQL keeps a buffer of 256 KiB.
const StatementBytes = 240 << 10
