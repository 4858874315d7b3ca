package mysqlsource

import (
	"context"

	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

// Lender is the source of a sync, for a db.Finisher into another system.
type Lender interface {
	// Server returns the connections of the source, which also closes them.
	Server(ctx context.Context) (*capture.Server, error)
}

func (s *source) Server(ctx context.Context) (*capture.Server, error) {
	connected, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	return connected.Server, nil
}
