package loop

import (
	"context"
	"log/slog"
	"sync/atomic"
)

// Watcher is an Output that learns its tables from the records.
type Watcher interface {
	// LoopWatch returns nil if the table is fixed.
	LoopWatch() *Watch
}

// Watch repeats Check for each new table of a Watcher. It is safe for concurrent use.
type Watch struct {
	check atomic.Pointer[func(context.Context, Output) (string, error)]
}

// CheckTable checks the output of one table, and logs a warning. The caller must not hold a connection.
func (w *Watch) CheckTable(ctx context.Context, table Output, log *slog.Logger) error {
	check := w.check.Load()
	if check == nil {
		return nil // the input captures no tables
	}

	warning, err := (*check)(ctx, table)
	if warning != "" && ctx.Err() == nil {
		log.Warn(warning)
	}

	return err
}
