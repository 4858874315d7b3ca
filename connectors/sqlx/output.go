package sqlx

import (
	"fmt"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/route"
)

// output is the database of an output, of any kind.
type output struct {
	cfg     *endpoint
	spec    *route.Spec
	dialect dialect
	// commitTimeout is 0 if the driver limits each statement itself.
	commitTimeout time.Duration

	hint func(err error) string
}

// wrapError adds the class, the route and the operation to an error.
func (o *output) wrapError(op string, err error) error {
	if err == nil {
		return nil
	}

	wrapped := fmt.Errorf("route %s: sqlx %s: %w", o.spec.Name, op, withDetail(postgres.ShortenConnectError(err)))
	switch o.dialect.classify(err) {
	case connectors.ClassConnection:
		return connectors.Connection(wrapped)
	case connectors.ClassPermanent, connectors.ClassData:
		return connectors.Permanent(wrapped, o.hint(err))
	case connectors.ClassSuspect:
		return fmt.Errorf("%w: %w", connectors.ErrSuspect, wrapped)
	}

	return wrapped
}
