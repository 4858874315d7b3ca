package sqltarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

// Internals is implemented by the sessions of both systems.
type Internals interface {
	WriteState(ctx context.Context, update db.Update) error
	LimitStatements(bytes int)
}

func (s *Session) WriteState(ctx context.Context, update db.Update) error {
	return s.Store.writeState(ctx, update)
}
