//go:build servers

package sqlx

import (
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// SetCommitTimeout shortens the time limit of a PostgreSQL sink.
func SetCommitTimeout(s connectors.Sink, limit time.Duration) { s.(*sink).commitTimeout = limit }
