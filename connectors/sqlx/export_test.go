//go:build servers

package sqlx

import (
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/sink"
)

// SetCommitTimeout shortens the time limit of a PostgreSQL sink.
func SetCommitTimeout(s connectors.Sink, limit time.Duration) {
	s.(*sink.PostgresSink).CommitTimeout = limit
}
